package publisher_test

import (
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/eventlog"
	"vigil/internal/testsupport/testenv/virtualtime"
	"vigil/publisher"
)

// NeedReceiver has a copy of each message, and sends it again if no stream answers. That must not undo a reported drop.
func TestTooOldMessageIsNotStored(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		b, events := brokertest.Start(t, brokertest.Config{JetStream: true}), new(eventlog.Log)
		pub := connectToOrders(t, b, publisher.Config{Confirmed: true, NeedReceiver: true, AwayAge: time.Second, OnEvent: events.Add})
		b.Kill(t)
		events.Next(t, publisher.EventLost)
		testenv.Must(t, pub.Publish(t.Context(), "orders.old", nil))
		time.Sleep(5 * time.Second)
		b.Restart(t)
		events.Next(t, publisher.EventResumed)
		time.Sleep(time.Minute)

		stored := testenv.MustGet[publisher.Stored](t)(pub.Store(t.Context(), "orders.new", nil))
		if drops := events.All(publisher.EventDropped); len(drops) != 1 || stored.Sequence != 1 {
			t.Errorf("the next message has the sequence %d, after these events:\n%v", stored.Sequence, events)
		}
		testenv.Must(t, pub.Drain(withinAMinute(t)))
	})
}
