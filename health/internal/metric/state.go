package metric

//vigil:pure

import (
	"time"

	"vigil/connection"
)

// HasRedundant reports whether a client has a subscription with subscriber.Redundant.
func HasRedundant(r connection.Report) bool { return r.Status.Protection != connection.ProtectionOff }

// DeafSince reports whether a client is deaf, which means that it may miss messages, and since when.
// Before its first connection, a client is deaf since it was created.
func DeafSince(s connection.Status) (since time.Time, deaf bool) {
	since, deaf = s.Deaf()
	if deaf && since.IsZero() {
		since = s.Since
	}
	return since, deaf
}

// DeafFor returns for how many seconds a client has been deaf. If it is not deaf, the result is 0.
func DeafFor(r connection.Report) float64 {
	since, deaf := DeafSince(r.Status)
	if !deaf {
		return 0
	}
	return secondsSince(since, r.At)
}

// HangsFor returns for how many seconds the program has hung, or 0.
func HangsFor(r connection.Report) float64 { return secondsSince(r.HangsSince, r.At) }

// secondsSince returns 0 for the zero time.
func secondsSince(t, now time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return max(0, now.Sub(t).Seconds())
}
