// Package randomfaults applies random faults to a cluster of three nats-server processes. It checks what five of Vigil's
// subscribers receive and report, by the rules in check.go. Plain nats.go runs with them: its results are only logged.
// It also checks Vigil's publisher and a publisher with the guard, by the rules in check_publisher.go. In half of the
// schedules, all these clients use TLS.
//
//	VIGIL_TEST=long go test -tags slow -timeout 1h ./integration/truereports/randomfaults                 200 schedules
//	VIGIL_TEST=long go test -tags slow -v ./integration/truereports/randomfaults -seeds 17                one, with all events
//	VIGIL_TEST=long go test -tags slow -v ./integration/truereports/randomfaults -seeds 17 -faults 0,2    only its first and third fault
//
// A full run repeats 20 schedules without TCP_INFO. To run chosen seeds in that way, set VIGIL_TEST_LIKE_GVISOR=yes.
//
// A schedule has the load and two or three faults, one after the other. The seed fixes the schedule, but neither the timing
// nor the servers that the clients choose. So repeat a failed seed with -count. The rules depend on real time, and need a
// quiet machine. Goroutines that are left over fail the package, after all seeds.
//
// Each subscriber has one lasting subscription. In some schedules, short subscriptions begin and end meanwhile.
package randomfaults
