package guard_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/failover/liveness"
	"vigil/internal/testenv"
)

// A Close that waited for its own caller would end only at its limit.
func TestCloseFromACallback(t *testing.T) {
	t.Parallel()
	url := startServer(t, server.Options{}).ClientURL()
	observer := testenv.MustGet[*nats.Conn](t)(natsConnect(url))
	defer observer.Close()
	for _, caller := range []string{"OnEvent", "ConnectHandler", "Conn.Subscribe", "guard.Subscribe"} {
		t.Run(caller, func(t *testing.T) {
			last := testenv.MustGet[*nats.Subscription](t)(observer.SubscribeSync(caller))
			testenv.Must(t, observer.FlushTimeout(patience))
			ready := make(chan *nats.Conn, 1)
			took := make(chan time.Duration, 1)
			closeIn := func(callback string) {
				if callback != caller {
					return
				}
				nc := <-ready
				_ = nc.Publish(caller, nil) // the observer checks it
				began := time.Now()
				nc.Close()
				took <- time.Since(began)
			}
			r := newRecord(t)
			onEvent := func(e connection.Event) {
				r.Add(e)
				if e.Kind == connection.EventConnected {
					closeIn("OnEvent")
				}
			}
			nc := testenv.MustGet[*nats.Conn](t)(natsConnect(url,
				nats.ConnectHandler(func(*nats.Conn) { closeIn("ConnectHandler") }),
				nats.ClosedHandler(func(*nats.Conn) {}),
				guard.Option(guard.Config{Heartbeat: never, OnEvent: onEvent})))
			testenv.MustGet[*nats.Subscription](t)(nc.Subscribe("stop", func(*nats.Msg) { closeIn("Conn.Subscribe") }))
			testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(nc, "stop", func(*nats.Msg) { closeIn("guard.Subscribe") }))
			testenv.Must(t, nc.Publish("stop", nil))
			ready <- nc

			if d := testenv.Await(t, "the end of Close", took); d >= liveness.MaxCloseWait {
				t.Errorf("Close has taken %v", d)
			}
			testenv.MustGet[*nats.Msg](t)(last.NextMsg(patience))
			r.await(connection.EventClosed, 1)
		})
	}
}

// Many programs exit in their ClosedHandler, and would never get the count.
func TestClosedHandlerWaitsForTheCount(t *testing.T) {
	t.Parallel()
	url, paused := startPausingServer(t, nil)
	release := make(chan struct{})
	defer close(release)
	r := newRecord(t)
	onEvent := func(e connection.Event) {
		r.Add(e)
		if e.Kind == connection.EventClosed {
			<-release
		}
	}
	called := make(chan time.Time, 1)
	nc := testenv.MustGet[*nats.Conn](t)(natsConnect(url,
		nats.SetCustomDialer(new(onceDialer)),
		nats.ClosedHandler(func(*nats.Conn) { called <- time.Now() }),
		guard.Option(guard.Config{Heartbeat: never, OnEvent: onEvent})))
	testenv.Await(t, "the login", paused).Close()
	r.await(connection.EventLost, 1)
	testenv.Eventually(t, "the reconnect", nc.IsReconnecting)
	publish(t, nc, 1, 5)
	began := time.Now()
	nc.Close()
	if waited := testenv.Await(t, "the ClosedHandler", called).Sub(began); waited < 100*time.Millisecond {
		t.Errorf("the ClosedHandler has waited only %v for OnEvent", waited)
	}
}
