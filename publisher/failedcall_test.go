package publisher_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
)

func withinASecond(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	t.Cleanup(cancel)
	return ctx
}

func wantTimeout[T any](t *testing.T) func(T, error) {
	return func(_ T, err error) {
		t.Helper()
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got the error %v, want a timeout", err)
		}
	}
}

func TestCallThatTimedOutInAnOutageIsNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		var events eventlog.Log
		pub := connectTo(t, b, publisher.Config{OnEvent: events.Add})
		testenv.MustGet[publisher.StreamConfig](t)(pub.EnsureStream(t.Context(), publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}}))
		b.Kill(t)
		events.Nth(t, publisher.EventLost, 1)
		wantTimeout[*publisher.Msg](t)(pub.Request(withinASecond(t), "orders", nil))
		wantTimeout[publisher.Stored](t)(pub.Store(withinASecond(t), "orders", nil))
		testenv.Must(t, pub.Publish(withinASecond(t), "orders", nil)) // it has succeeded, so it must outlive its context
		time.Sleep(2 * time.Second)
		b.Restart(t)
		stored := testenv.MustGet[publisher.Stored](t)(pub.Store(withinAMinute(t), "orders", nil))
		if stored.Sequence != 2 {
			t.Errorf("the stream has %d messages, want 2", stored.Sequence)
		}
	})
}

func TestUnconfirmedRequestIsNotSentAgainAfterItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		pub := connectTo(t, b, publisher.Config{Confirmed: true, OnEvent: func(publisher.Event) {}})
		testenv.MustGet[publisher.StreamConfig](t)(pub.EnsureStream(t.Context(), publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}}))
		b.Crash(t)
		wantTimeout[*publisher.Msg](t)(pub.Request(withinASecond(t), "orders", nil))
		time.Sleep(5 * time.Second)
		b.Restart(t)
		stored := testenv.MustGet[publisher.Stored](t)(pub.Store(withinAMinute(t), "orders", nil))
		if stored.Sequence != 1 {
			t.Errorf("the stream has %d messages, want 1", stored.Sequence)
		}
	})
}
