package testenv

import (
	"testing"
	"time"
)

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// MustGet returns a function that ends the test if its error is not nil, and otherwise returns its value. Pass it the
// results of a call: MustGet[*os.File](t)(os.Open(name)).
func MustGet[T any](t testing.TB) func(T, error) T {
	return func(value T, err error) T {
		t.Helper()
		Must(t, err)
		return value
	}
}

// Eventually waits until holds returns true. It ends the test after Patience. what names the awaited state. Use it only
// if no event shows that state.
func Eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	if !Poll(holds) {
		t.Fatalf("waited %v for: %s", Patience, what)
	}
}

// Poll reports whether holds returns true within Patience. Unlike Eventually, it lets the caller describe a failure.
func Poll(holds func() bool) bool { return PollFor(Patience, holds) }

// PollFor is Poll with another timeout.
func PollFor(timeout time.Duration, holds func() bool) bool {
	end := time.Now().Add(timeout)
	for wait := time.Millisecond; !holds(); wait = min(2*wait, 20*time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
		time.Sleep(wait)
	}
	return true
}

// Await returns the next value of a channel. It ends the test after Patience. what names the awaited event.
func Await[T any](t testing.TB, what string, c <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(Patience):
		t.Fatalf("waited %v for: %s", Patience, what)
	}
	return value
}
