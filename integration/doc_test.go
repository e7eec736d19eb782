// Package integration_test tests Vigil with real processes, sockets and faults. Brokers run in child processes, on
// hosts that vanish without a FIN (package fault). Start with incident_test.go. README.md lists the folders.
//
// The tests run in their own network namespaces: as root, or in a user namespace. If the kernel allows neither, tests
// that need dropped packets are skipped. With VIGIL_REQUIRE_NAMESPACES they fail instead.
//
//	go test -v -run Incident ./integration    the incident
//	go test ./integration                     crashes, kills and freezes of both servers
//	go test -tags slow ./integration/...      all promises
package integration_test
