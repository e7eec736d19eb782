package eventfilter

import (
	"errors"
	"testing"
	"time"

	"vigil/connection"
)

// An outage is reported when it begins, when something changes, and once a minute.
func TestOutage(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	var f Filter
	refused := &connection.Loss{Cause: connection.CauseRefused}
	next := func(after time.Duration, kind connection.EventKind, server string, err error, want bool) {
		t.Helper()
		at = at.Add(after)
		if got := f.Selects(connection.Event{Kind: kind, At: at, Server: server, Err: err}); got != want {
			t.Errorf("%v at %v (%v): reported %v, want %v", kind, at.Format(time.TimeOnly), err, got, want)
		}
	}
	for range 2 { // the second outage is reported like the first
		next(0, connection.EventLost, "a", nil, true)
		next(0, connection.EventRetrying, "a", nil, false)
		next(time.Second, connection.EventRetrying, "a", refused, true)
		next(time.Second, connection.EventRetrying, "b", refused, true)
		for range 58 {
			next(time.Second, connection.EventRetrying, "a", refused, false)
		}
		next(2*time.Second, connection.EventRetrying, "b", refused, true)
		next(time.Second, connection.EventRetrying, "b", &connection.Loss{Cause: connection.CauseTimeout}, true)
		next(time.Second, connection.EventRetrying, "b", errors.New("read 127.0.0.1:54321"), true)
		next(time.Second, connection.EventRetrying, "b", errors.New("read 127.0.0.1:54322"), false)
		next(time.Second, connection.EventResumed, "b", nil, true)
	}
}

func TestFirstAttemptIsSelected(t *testing.T) {
	var f Filter
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f.Selects(connection.Event{Kind: connection.EventLost, At: at})
	isSelected := f.Selects(connection.Event{Kind: connection.EventRetrying, At: at, Attempt: 1})
	if !isSelected {
		t.Error("the first attempt is hidden")
	}
}
