// Package loadtest tests the broker under load. The broker runs in a child process, so that the tests can measure its
// memory and CPU time. Rates and times need an idle machine, and are only checked with VIGIL_TEST=long:
//
//	VIGIL_TEST=long go test -tags slow ./broker/internal/loadtest
package loadtest
