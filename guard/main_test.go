package guard_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testkit/faultproxy"
)

// patience limits the wait for events that must happen.
const patience = testenv.Patience

// dropsPackets is true if the test kit can make the kernel drop packets.
var dropsPackets = faultproxy.CheckDropPackets() == nil

func TestMain(m *testing.M) {
	if file := os.Getenv(serverEnv); file != "" {
		fmt.Fprintln(os.Stderr, serve(file))
		os.Exit(1)
	}
	testenv.SideBySide(24) // nearly all of them wait for a silence to be long enough
	os.Exit(testenv.Run(m))
}

// record has the events of a connection.
type record struct {
	eventlog.Log
	t testing.TB
}

func newRecord(t testing.TB) *record {
	r := &record{t: t}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("events:\n%v", r)
		}
	})
	return r
}

// await waits for the n-th event of a kind.
func (r *record) await(kind connection.EventKind, n int) connection.Event {
	r.t.Helper()
	return r.Nth(r.t, kind, n)
}

// awaitNow waits for an event of a kind that no EventResumed follows. So it skips the events of false alarms that
// are over. Call it while a fault lasts.
func (r *record) awaitNow(kind connection.EventKind) connection.Event {
	r.t.Helper()
	return r.Await(r.t, fmt.Sprint("event of kind ", kind), func(entries []eventlog.Entry) (eventlog.Entry, bool) {
		for _, e := range slices.Backward(entries) {
			if e.Kind == kind || e.Kind == connection.EventResumed {
				return e, e.Kind == kind
			}
		}
		return eventlog.Entry{}, false
	}).Event
}

// awaitResumed waits for the EventResumed that belongs to an EventLost.
func (r *record) awaitResumed(lost connection.Event) connection.Event {
	r.t.Helper()
	e, _ := r.First(r.t, fmt.Sprintf("EventResumed after %q", lost), 0, func(e eventlog.Entry) bool {
		return e.Kind == connection.EventResumed && e.Loss == lost.Loss
	})
	return e.Event
}

// awaitGap waits for the first EventResumed with a deaf window.
func (r *record) awaitGap() connection.Event {
	r.t.Helper()
	e, _ := r.First(r.t, "deaf window", 0, func(e eventlog.Entry) bool { return isGap(e.Event) })
	return e.Event
}

// isGap reports whether e ends a time in which messages could be missed. After a false alarm, it does not.
func isGap(e connection.Event) bool { return e.Kind == connection.EventResumed && e.Deaf() > 0 }

func (r *record) count(kind connection.EventKind) int { return len(r.All(kind)) }

// gaps returns the number of deaf windows.
func (r *record) gaps() (n int) {
	for _, e := range r.Entries() {
		if isGap(e.Event) {
			n++
		}
	}
	return n
}

// blind is a program's own dialer. Its connections hide their socket, so there is no TCP data, as on systems other than
// Linux.
type blind struct{ dialled chan<- struct{} }

func (d blind) Dial(network, address string) (net.Conn, error) {
	if d.dialled != nil {
		d.dialled <- struct{}{}
	}
	nc, err := net.Dial(network, address)
	return struct{ net.Conn }{nc}, err
}

// tlsDialer is a program's own dialer that returns TLS connections.
type tlsDialer struct {
	ctx    context.Context
	config *tls.Config
}

func (d tlsDialer) Dial(network, address string) (net.Conn, error) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: 10 * time.Second}, Config: d.config}
	return dialer.DialContext(d.ctx, network, address)
}

// natsConnect is nats.Connect with a timeout that suffices on a busy machine. It is shorter than patience, because an
// attempt to reconnect to a dead server takes this long.
func natsConnect(url string, options ...nats.Option) (*nats.Conn, error) {
	return nats.Connect(url, append([]nats.Option{nats.Timeout(10 * time.Second)}, options...)...)
}

var (
	// quick detects a stale connection soon, to make the tests shorter.
	quick = heartbeat.Within(500 * time.Millisecond)
	// never is for tests in which no connection becomes stale.
	never = heartbeat.Within(patience)
)

// connect returns a guarded connection with the default heartbeat, and its events. The connection is closed at the end
// of the test.
func connect(t testing.TB, url string, options ...nats.Option) (*nats.Conn, *record) {
	t.Helper()
	return connectWith(t, url, guard.Config{}, options...)
}

// connectWith is like connect, with a configuration for the guard.
func connectWith(t testing.TB, url string, cfg guard.Config, options ...nats.Option) (*nats.Conn, *record) {
	t.Helper()
	r := newRecord(t)
	cfg.OnEvent = r.Add
	options = slices.Concat([]nats.Option{nats.ReconnectWait(50 * time.Millisecond)}, options, []nats.Option{nats.MaxReconnects(-1), guard.Option(cfg)})
	nc := testenv.MustGet[*nats.Conn](t)(natsConnect(url, options...))
	t.Cleanup(func() {
		nc.Close()
		r.await(connection.EventClosed, 1)
	})
	return nc, r
}
