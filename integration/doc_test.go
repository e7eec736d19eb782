// Package integration_test tests Vigil with real processes, sockets and faults. Brokers run in child processes, on
// hosts that vanish without a FIN (package fault). The clients are Vigil's, nats.go, and the two programs as users run
// them.
//
// The tests run in their own network namespaces: as root, or in a user namespace. If the kernel allows neither, tests
// that need dropped packets are skipped. With VIGIL_REQUIRE_NAMESPACES they fail instead.
//
//	go test ./integration                   under a minute
//	VIGIL_TEST=long go test -tags slow ./integration   five times the crashes in a row, also behind a proxy
package integration_test
