//go:build slow

package scenarios_test

import (
	"context"
	"testing"

	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// patience is the maximum wait for events that must happen. It is long enough for the busiest machine. No test depends
// on the speed of the machine.
const patience = testenv.Patience

// connectSubscriber connects a subscriber, which is closed at the end of the test.
func connectSubscriber(t *testing.T, url string, cfg subscriber.Config) (*subscriber.Subscriber, *eventlog.Log) {
	t.Helper()
	r := new(eventlog.Log)
	cfg.OnEvent = r.Add
	s, err := subscriber.Connect(withTimeout(t), url, cfg)
	if err != nil {
		t.Fatalf("%v\n%s", err, r)
	}
	t.Cleanup(func() { s.Close() })
	return s, r
}

// connectPublisher connects a publisher, which is closed at the end of the test.
func connectPublisher(t *testing.T, url string, cfg publisher.Config) (*publisher.Publisher, *eventlog.Log) {
	t.Helper()
	r := new(eventlog.Log)
	cfg.OnEvent = r.Add
	p, err := publisher.Connect(withTimeout(t), url, cfg)
	if err != nil {
		t.Fatalf("%v\n%s", err, r)
	}
	t.Cleanup(func() { p.Close() })
	return p, r
}

// withTimeout returns a context for a call that must return without help.
func withTimeout(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}
