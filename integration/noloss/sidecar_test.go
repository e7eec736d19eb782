//go:build slow

package noloss_test

import (
	"bufio"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

// sidecar is a TCP proxy on loopback, as after a cut: new connections work, and its first one waits for TCP's next attempt.
type sidecar struct {
	net.Listener
	isStalled  atomic.Bool  // the first connection keeps its client's data, until an order is among it
	isCutOff   atomic.Bool  // it closes new connections
	isDead     atomic.Bool  // an order does not end that stall
	laterPings atomic.Int64 // on the other connections
}

func startSidecar(t *testing.T, target string) *sidecar {
	s := &sidecar{Listener: testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))}
	var tasks sync.WaitGroup // they end with the listener and with its clients
	t.Cleanup(func() { s.Close(); tasks.Wait() })
	tasks.Go(func() {
		for isFirst := true; ; isFirst = false {
			client, err := s.Accept()
			if err != nil {
				return
			}
			if s.isCutOff.Load() {
				client.Close()
				continue
			}
			upstream, err := net.Dial("tcp", target)
			if err != nil {
				t.Error(err)
				client.Close()
				return
			}
			tasks.Go(func() { s.passDown(upstream, client, isFirst); client.Close() })
			tasks.Go(func() { s.passUp(client, upstream, isFirst); upstream.Close() })
		}
	})
	return s
}

// passDown drops the server's PINGs during a stall, because they would count as signs of life.
func (s *sidecar) passDown(upstream io.Reader, client io.Writer, isFirst bool) {
	for lines := bufio.NewScanner(upstream); lines.Scan(); {
		if !isFirst || !s.isStalled.Load() {
			_, _ = io.WriteString(client, lines.Text()+"\r\n") // fails only after the client's close
		}
	}
}

func (s *sidecar) passUp(client io.Reader, upstream io.Writer, isFirst bool) {
	kept := ""
	for lines := bufio.NewScanner(client); lines.Scan(); {
		line := lines.Text()
		if line == "PING" && !isFirst {
			s.laterPings.Add(1)
		}
		if isFirst && strings.HasPrefix(line, "PUB orders") && !s.isDead.Load() {
			s.isStalled.Store(false)
		}
		if kept += line + "\r\n"; !isFirst || !s.isStalled.Load() {
			_, _ = io.WriteString(upstream, kept) // an error shows as a missing order
			kept = ""
		}
	}
}

// The sidecar acknowledges all data, so the client sees no cut, and waits for its old connection.
func TestCloseSendsHeldMessagesThroughASidecar(t *testing.T) {
	t.Parallel()
	t.Run("after a long cut, the wait outlasts Close", func(t *testing.T) { closeBehindSidecar(t, true) })
	t.Run("a new connection replaces a dead one during Close", func(t *testing.T) { closeBehindSidecar(t, false) })
}

func closeBehindSidecar(t *testing.T, isLongCut bool) {
	t.Parallel()
	s := natsserver.Start(t, server.Options{})
	nc := testenv.MustGet[*nats.Conn](t)(natsclient.Connect(s.ClientURL()))
	t.Cleanup(nc.Close)
	var orders atomic.Int64
	testenv.MustGet[*nats.Subscription](t)(nc.Subscribe("orders", func(*nats.Msg) { orders.Add(1) }))
	testenv.Must(t, nc.FlushTimeout(testenv.Patience))

	proxy := startSidecar(t, s.Addr().String())
	var events eventlog.Log
	sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), "nats://"+proxy.Addr().String(), subscriber.Config{OnEvent: events.Add}))
	t.Cleanup(func() { sub.Close() })
	if isLongCut {
		testenv.MustGet[*subscriber.Subscription](t)(sub.SubscribeFunc("prices", func(*subscriber.Msg) {}))
	}
	proxy.isDead.Store(!isLongCut)
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.From(sub))
	testenv.Must(t, sub.Flush(t.Context()))

	proxy.isStalled.Store(true)
	proxy.isCutOff.Store(isLongCut)
	events.Next(t, connection.EventLost)
	if isLongCut {
		time.Sleep(10 * time.Second) // the client waits as long again
		proxy.isCutOff.Store(false)
	}
	const held = 20
	for range held {
		testenv.Must(t, pub.Publish(t.Context(), "orders", nil))
	}
	testenv.Eventually(t, "the login and the heartbeat of a new connection", func() bool { return proxy.laterPings.Load() >= 3 })
	err := sub.Close() // it may count the orders as unconfirmed
	if !testenv.Poll(func() bool { return orders.Load() == held }) {
		t.Errorf("%d of %d orders have arrived; Close: %v\n%v", orders.Load(), held, err, &events)
	}
}
