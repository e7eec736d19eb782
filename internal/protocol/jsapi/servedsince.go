package jsapi

import "time"

// ServedSince returns the test for an answer of a JetStream that has worked after a failure began. Without it, a client
// could leave a healthy server in an election, for the old leader that is cut off. Only the second half of the time
// counts, because the cut may have come after the start of the attempt.
func ServedSince(began time.Time) func(answer []byte) bool {
	return func(answer []byte) bool { return IsServedWithin(answer, time.Since(began)/2) }
}
