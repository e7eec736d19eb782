package guard_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/failover"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// These tests need the kernel's acknowledgements, so they run in real time.

// A proxy acknowledges data for a dead server. By default, the guard does not wait for that server.
func TestNoPausedWaitBehindProxy(t *testing.T) {
	t.Parallel()
	s := startServer(t, server.Options{})
	for url, want := range map[string]time.Duration{
		s.ClientURL():       failover.DefaultPausedWait,
		linkTo(t, s).Addr(): 0,
	} {
		nc, r := connectWith(t, url, guard.Config{Heartbeat: never})
		r.await(connection.EventConnected, 1)
		if got := guard.PausedWaitOf(nc); got != want {
			t.Errorf("the wait for %s is %v, want %v", url, got, want)
		}
	}
}

func TestDeadServerBehindProxy(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	proxy := testenv.MustGet[*fault.Proxy](t)(fault.NewProxy(func() (string, error) { return strings.TrimPrefix(first.URL(), "nats://"), nil }))
	defer proxy.Close()
	_, r := connectWith(t, proxy.Addr()+","+second.URL(), guard.Config{Heartbeat: quick}, nats.DontRandomize())
	r.await(connection.EventConnected, 1)
	testenv.Must(t, proxy.Vanish())
	resumed := r.awaitMove("nats://" + proxy.Addr())
	if resumed.Server != second.URL() {
		t.Errorf("connected to %s, want %s", resumed.Server, second.URL())
	}
	took := resumed.At.Sub(resumed.Loss.At)
	if testenv.Long() && took >= failover.DefaultPausedWait { // this needs a quiet machine
		t.Errorf("the move took %v", took)
	}
}

// While a connection through a proxy is stale, published messages are kept for the next connection.
func TestPublishedBehindProxy(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	proxy := testenv.MustGet[*fault.Proxy](t)(fault.NewProxy(func() (string, error) { return strings.TrimPrefix(first.URL(), "nats://"), nil }))
	defer proxy.Close()
	// The receiver has no guard: on a busy machine, a quick heartbeat may leave the second server, too.
	receiver := testenv.MustGet[*nats.Conn](t)(natsConnect(second.URL()))
	defer receiver.Close()
	sub := testenv.MustGet[*nats.Subscription](t)(receiver.SubscribeSync("orders"))
	testenv.Must(t, receiver.FlushTimeout(patience))
	second.Freeze(t)
	nc, r := connectWith(t, proxy.Addr()+","+second.URL(), guard.Config{Heartbeat: quick}, nats.DontRandomize())
	r.await(connection.EventConnected, 1)
	testenv.Must(t, proxy.Vanish())
	attempts := r.count(connection.EventRetrying)
	r.await(connection.EventRetrying, attempts+2) // the guard has checked the stale connection by now
	publish(t, nc, 1, 10)
	second.Thaw(t)
	expect(t, sub, 10)
}
