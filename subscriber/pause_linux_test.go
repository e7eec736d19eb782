package subscriber_test

import (
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/subscriber"
)

// The kit's Crash looks like a pause, until Restart resets the connections. That needs the kernel, and so real time.
func TestPausedServerGetsOneAttempt(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	b := brokertest.Start(t)
	var events eventlog.Log
	cfg := subscriber.Config{PausedWait: time.Hour, OnEvent: events.Add}
	s := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), b.URL(), cfg))
	defer s.Close()
	b.Crash(t)
	events.Nth(t, connection.EventRetrying, 1)
	time.Sleep(5 * time.Second) // the length of the fault: a silent port gets a second attempt sooner
	if attempts := events.All(connection.EventRetrying); len(attempts) > 1 {
		t.Errorf("more than one attempt: %v", attempts)
	}
	b.Restart(t)
	events.Nth(t, connection.EventResumed, 1)
}
