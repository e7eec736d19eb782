package guard_test

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
)

// drainCase is a fault during Drain.
type drainCase struct {
	fault func(t *testing.T, b *brokertest.Broker, nc *nats.Conn)
	tls   bool
	lost  bool
	early bool // the server does not confirm the UNSUBs of Drain; nats.go then waits for 15 s
}

func crash(t *testing.T, b *brokertest.Broker, _ *nats.Conn) { b.Crash(t) }

// While nats.go drains, it does not reconnect, and it drops the received messages when the connection is lost. With the
// guard, Drain handles these messages and returns, whatever happens to the connection.
func TestLostWhileDraining(t *testing.T) {
	for name, tc := range map[string]drainCase{
		"host gone":              {fault: crash, lost: true},
		"host gone, TLS":         {fault: crash, tls: true, lost: true},
		"host gone before Drain": {fault: crash, lost: true, early: true},
		"server ended":           {fault: func(t *testing.T, b *brokertest.Broker, _ *nats.Conn) { b.Kill(t) }, lost: true},
		"consumer not active": {fault: func(t *testing.T, _ *brokertest.Broker, nc *nats.Conn) {
			tell := guard.SpacedConsumerErrors(nc, nil)
			for range 3 {
				if tell(nats.ErrConsumerNotActive) {
					t.Error("the connection was closed")
				}
			}
		}},
	} {
		runInVirtualTime(t, name, func(t *testing.T) {
			network := new(memoryNetwork)
			s := network.start(t, natstest.Config{TLS: tc.tls})
			tc.run(t, s.Broker, s.URL(), nats.SetCustomDialer(network))
		})
	}
}

// With a real socket, the guard also has the kernel's TCP data.
func TestSocketLostWhileDraining(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	b := startBroker(t)
	drainCase{fault: crash, lost: true}.run(t, b, b.URL())
}

func (tc drainCase) run(t *testing.T, b *brokertest.Broker, url string, options ...nats.Option) {
	const messages = 12
	r := newRecord(t)
	closed := make(chan struct{})
	options = append(options,
		nats.DrainTimeout(patience),
		nats.ClosedHandler(func(*nats.Conn) { close(closed) }),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}),
	)
	if tc.tls {
		roots := x509.NewCertPool()
		roots.AddCert(b.CA())
		options = append(options, nats.Secure(&tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}))
	}
	beat := never
	if tc.lost {
		beat = quick
	}
	nc := testenv.MustGet[*nats.Conn](t)(natsConnect(url, append(options, guard.Option(guard.Config{OnEvent: r.Add, Heartbeat: beat}))...))
	handle, handled := make(chan struct{}), make(chan struct{}, messages)
	testenv.MustGet[*nats.Subscription](t)(nc.Subscribe("orders", func(*nats.Msg) { <-handle; handled <- struct{}{} }))
	last := testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync("last"))
	for range messages {
		if err := nc.Publish("orders", nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := nc.Publish("last", nil); err != nil {
		t.Fatal(err)
	}
	testenv.MustGet[*nats.Msg](t)(last.NextMsg(patience))
	if tc.early {
		b.Freeze(t)
	}
	draining := nc.StatusChanged(nats.DRAINING_SUBS)
	if err := nc.Drain(); err != nil {
		t.Fatal(err)
	}
	testenv.Await(t, "the start of the drain", draining)
	if !tc.early {
		b.AwaitIdle(t, 100*time.Millisecond)
	}
	tc.fault(t, b, nc)
	if tc.lost {
		r.awaitNow(connection.EventLost)
	}
	close(handle)
	<-closed
	if len(handled) < messages {
		t.Errorf("%d of %d messages were handled:\n%v", len(handled), messages, r)
	}
	e := r.await(connection.EventClosed, 1)
	if tc.lost != (e.Err != nil) || tc.lost && !strings.Contains(e.Err.Error(), "lost before nats.go had drained it: ") {
		t.Error(e)
	}
	if n := r.count(connection.EventLost); tc.lost != (n > 0) {
		t.Errorf("%d losses:\n%v", n, r)
	}
}
