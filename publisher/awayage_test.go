package publisher_test

import (
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// NeedReceiver has a copy of each message, and sends it again if no stream answers, or after a lost connection. That must not
// undo a reported drop. After a crash, the old connection ends only after the drop.
func TestTooOldMessageIsNotStored(t *testing.T) {
	for name, fault := range map[string]func(*brokertest.Broker, testing.TB){
		"kill":  (*brokertest.Broker).Kill,
		"crash": (*brokertest.Broker).Crash,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, events := brokertest.Start(t, brokertest.Config{JetStream: true}), new(eventlog.Log)
				pub := connectToOrders(t, b, publisher.Config{Confirmed: true, NeedReceiver: true, AwayAge: 5 * time.Second, OnEvent: events.Add})
				fault(b, t)
				events.Next(t, publisher.EventLost)
				testenv.Must(t, pub.Publish(t.Context(), "orders.old", nil))
				time.Sleep(20 * time.Second)
				b.Restart(t)
				testenv.Must(t, pub.Publish(t.Context(), "orders.young", nil))
				events.Next(t, publisher.EventResumed)
				time.Sleep(time.Minute)

				stored := testenv.MustGet[publisher.Stored](t)(pub.Store(t.Context(), "orders.new", nil))
				if drops := events.All(publisher.EventDropped); len(drops) != 1 || drops[0].Dropped.Messages != 1 || stored.Sequence != 2 {
					t.Errorf("want only the young message in the stream, but the next one has the sequence %d:\n%v", stored.Sequence, events)
				}
				testenv.Must(t, pub.Drain(withinAMinute(t)))
			})
		})
	}
}

// The message is sent again during an outage that outlasts AwayAge. Its stream exists only afterwards.
func TestHeldMessageDoesNotExpire(t *testing.T) {
	for name, hasListener := range map[string]bool{
		"without a receiver":     false,
		"confirmed, with no ack": true, // a subscriber prevents "no responders"
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const age = 3 * time.Second
				b, events := brokertest.Start(t, brokertest.Config{JetStream: true}), new(eventlog.Log)
				pub := connectToOrders(t, b, publisher.Config{Confirmed: true, NeedReceiver: true, AwayAge: age, OnEvent: events.Add})
				testenv.Must(t, pub.PublishSync(t.Context(), "orders.first", nil))
				_, err := pub.Request(t.Context(), "$JS.API.STREAM.DELETE.ORDERS", nil)
				testenv.Must(t, err)
				listener := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), b.URL(), subscriber.Config{Dial: b.Dial}))
				if hasListener {
					testenv.MustGet[*subscriber.Subscription](t)(listener.Subscribe("orders.held"))
					testenv.Must(t, listener.Flush(t.Context()))
				}
				testenv.Must(t, pub.Publish(t.Context(), "orders.held", nil))
				time.Sleep(500 * time.Millisecond)

				b.Kill(t)
				listener.Close()
				time.Sleep(10 * age)
				b.Restart(t)
				events.Next(t, publisher.EventResumed)
				other := connectToOrders(t, b, publisher.Config{})
				testenv.Must(t, pub.Drain(withinAMinute(t)))

				next := testenv.MustGet[publisher.Stored](t)(other.Store(t.Context(), "orders.next", nil))
				if next.Sequence != 2 || len(events.All(publisher.EventDropped)) > 0 {
					t.Errorf("want one stored message and no drop, but the next one has the sequence %d:\n%v", next.Sequence, events)
				}
			})
		})
	}
}
