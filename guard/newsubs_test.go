package guard_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/failover/liveness"
	"vigil/internal/testenv"
)

// The connection survives an outage. The server's data arrives first, and the program's only after the wait for a PONG.
func TestSubscriptionInAnOutage(t *testing.T) {
	subscribe := func(nc *nats.Conn, subject string) *nats.Subscription {
		sub, _ := nc.SubscribeSync(subject)
		return sub
	}
	for name, c := range map[string]struct {
		inOutage  func(nc *nats.Conn)
		hasWindow bool
	}{
		"a subscription": {func(nc *nats.Conn) { subscribe(nc, "new") }, true},
		"one that ends":  {func(nc *nats.Conn) { _ = subscribe(nc, "new").Unsubscribe() }, false},
		"an inbox":       {func(nc *nats.Conn) { subscribe(nc, nc.NewInbox()) }, false},
		"none":           {func(*nats.Conn) {}, false},
	} {
		runInVirtualTime(t, name, func(t *testing.T) {
			b, dialer := startInMemory(t)
			nc, r := connect(t, b.URL(), dialer, nats.Name("shop"), nats.CustomInboxPrefix("replies"))
			old := subscribe(nc, "old")
			testenv.Must(t, nc.Flush())
			link := b.Client("shop")
			link.BlackHole(t, brokertest.ToBroker)
			b.BlackHole(t, brokertest.FromBroker)
			lost := r.await(connection.EventLost, 1)
			c.inOutage(nc)
			time.Sleep(time.Second)

			guard.Client(nc).Report() // counts the outage so far
			b.Heal(t)
			for range liveness.MaxPongWait/time.Second + 1 {
				b.Publish(t, "old", nil)
				testenv.MustGet[*nats.Msg](t)(old.NextMsg(patience))
				time.Sleep(time.Second)
			}
			if _, deaf := guard.Status(nc).Deaf(); deaf {
				t.Error("the connection receives, but its status is deaf")
			}
			guard.Client(nc).Report() // while a new subscription delays the event
			link.Heal(t)

			e := r.await(connection.EventResumed, 1)
			coversAll := e.DeafFrom.Before(lost.At) && e.DeafTo.Equal(time.Now())
			if coversAll != c.hasWindow || (e.Deaf() > 0) != c.hasWindow {
				t.Error(e)
			}
			if total := guard.Client(nc).Report().Deaf; c.hasWindow && total != e.Deaf() {
				t.Errorf("the report counts %v for a window of %v", total, e.Deaf())
			}
		})
	}
}
