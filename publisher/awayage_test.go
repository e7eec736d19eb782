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

// NeedReceiver has a copy of each message, and sends it again if no stream answers, or after a lost connection. That must not
// undo a reported drop. After a crash, the old connection ends only after the drop.
func TestTooOldMessageIsNotStored(t *testing.T) {
	for name, fault := range map[string]func(*brokertest.Broker, testing.TB){
		"kill":  (*brokertest.Broker).Kill,
		"crash": (*brokertest.Broker).Crash,
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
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
