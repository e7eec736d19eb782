package guard_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/connection"
	"vigil/internal/testenv"
)

// runWithBroker runs a test in virtual time, with a guarded connection.
func runWithBroker(t *testing.T, test func(*testing.T, *brokertest.Broker, *nats.Conn, *record)) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		nc, r := connect(t, b.URL(), nats.InProcessServer(b))
		test(t, b, nc, r)
		nc.Close()
		time.Sleep(20 * time.Second) // the goroutines of nats.go end
	})
}

func TestCloseAtAHungServer(t *testing.T) {
	for name, tc := range map[string]struct {
		messages         int
		hang             time.Duration
		minTime, maxTime time.Duration // of Close
		isLost           bool
	}{
		"a batch, and the server continues": {messages: 7000, hang: 12 * time.Second, minTime: 12 * time.Second, maxTime: 14 * time.Second},
		"a batch":                           {messages: 7000, hang: time.Hour, minTime: time.Minute, maxTime: 61 * time.Second, isLost: true},
		"a few messages":                    {messages: 5, hang: time.Hour, maxTime: 6 * time.Second, isLost: true},
		"no message":                        {hang: time.Hour, maxTime: 100 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			runWithBroker(t, func(t *testing.T, b *brokertest.Broker, nc *nats.Conn, r *record) {
				r.await(connection.EventConnected, 1)
				b.Freeze(t)
				r.await(connection.EventLost, 1)
				for range tc.messages {
					testenv.Must(t, nc.Publish("orders", make([]byte, 1000)))
				}
				defer time.AfterFunc(tc.hang, func() { b.Thaw(t) }).Stop()
				began := time.Now()
				nc.Close()
				took := time.Since(began)
				if took < tc.minTime || took > tc.maxTime {
					t.Errorf("Close has taken %v", took)
				}
				if e := r.await(connection.EventClosed, 1); (e.Unconfirmed.Messages > 0) != tc.isLost {
					t.Errorf("the last event is %v", e)
				}
				if reports := r.All(connection.EventCloseDelayed); (len(reports) == 1) != (took > 2*time.Second) {
					t.Errorf("after %v, the wait has these reports: %v", took, reports)
				}
			})
		})
	}
}

// Virtual time stops while a goroutine waits for a mutex, so the guard must hold none while it waits for a timer. The
// hangs were races with the guard's start, so each scene runs several times.
func TestVirtualTimeContinues(t *testing.T) {
	for name, fault := range map[string]func(*testing.T, *brokertest.Broker, *nats.Conn){
		"Reset":          func(t *testing.T, b *brokertest.Broker, _ *nats.Conn) { b.Reset(t) },
		"ForceReconnect": func(t *testing.T, _ *brokertest.Broker, nc *nats.Conn) { testenv.Must(t, nc.ForceReconnect()) },
	} {
		t.Run(name, func(t *testing.T) {
			for range testenv.Pick(10, 100, 1000) {
				runWithBroker(t, func(t *testing.T, b *brokertest.Broker, nc *nats.Conn, _ *record) {
					testenv.Must(t, nc.Publish("orders", nil))
					fault(t, b, nc)
					_ = nc.Publish("orders", nil) // may find the end of the connection
					time.Sleep(3 * time.Second)
					testenv.Must(t, nc.FlushTimeout(patience))
				})
			}
		})
	}
}
