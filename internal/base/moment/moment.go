// Package moment compares points in time.
package moment

//vigil:pure

import "time"

// Min returns the earlier of two times.
func Min(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// Max returns the later of two times.
func Max(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// First is Min for times that may not be set: it ignores a zero time.
func First(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// IsDue reports whether t is set, and has come.
func IsDue(t, now time.Time) bool { return !t.IsZero() && !now.Before(t) }
