package guard_test

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"go.uber.org/goleak"

	"vigil/connection"
	"vigil/guard"
	"vigil/heartbeat"
	"vigil/internal/testbroker/faultproxy"
	"vigil/internal/testenv"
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
	goleak.VerifyTestMain(m)
}

// record has the events of a connection.
type record struct {
	t      testing.TB
	mu     sync.Mutex
	events []connection.Event
	more   chan struct{} // holds a token when an event came
}

func newRecord(t testing.TB) *record { return &record{t: t, more: make(chan struct{}, 1)} }

func (r *record) add(e connection.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, e)
	select {
	case r.more <- struct{}{}:
	default:
	}
}

// awaitFunc waits until find returns an event. find gets all events so far.
func (r *record) awaitFunc(what string, find func([]connection.Event) (connection.Event, bool)) connection.Event {
	r.t.Helper()
	for timeout := time.After(patience); ; {
		r.mu.Lock()
		e, ok := find(r.events)
		r.mu.Unlock()
		if ok {
			return e
		}
		select {
		case <-r.more:
		case <-timeout:
			r.t.Fatalf("no %s:\n%s", what, r)
		}
	}
}

// await waits for the n-th event of a kind.
func (r *record) await(kind connection.EventKind, n int) connection.Event {
	r.t.Helper()
	return r.awaitFunc(fmt.Sprintf("event %d of kind %v", n, kind), func(events []connection.Event) (connection.Event, bool) {
		seen := 0
		for _, e := range events {
			if e.Kind == kind {
				if seen++; seen == n {
					return e, true
				}
			}
		}
		return connection.Event{}, false
	})
}

// awaitNow waits for an event of a kind that no EventResumed follows. So it skips the events of false alarms that
// are over. Call it while a fault lasts.
func (r *record) awaitNow(kind connection.EventKind) connection.Event {
	r.t.Helper()
	return r.awaitFunc(fmt.Sprint("event of kind ", kind), func(events []connection.Event) (connection.Event, bool) {
		for _, e := range slices.Backward(events) {
			if e.Kind == kind || e.Kind == connection.EventResumed {
				return e, e.Kind == kind
			}
		}
		return connection.Event{}, false
	})
}

// awaitResumed waits for the EventResumed that belongs to an EventLost.
func (r *record) awaitResumed(lost connection.Event) connection.Event {
	r.t.Helper()
	return r.awaitFunc(fmt.Sprintf("EventResumed after %q", lost), func(events []connection.Event) (connection.Event, bool) {
		for _, e := range events {
			if e.Kind == connection.EventResumed && e.Loss == lost.Loss {
				return e, true
			}
		}
		return connection.Event{}, false
	})
}

// awaitGap waits for the first EventResumed with a deaf window.
func (r *record) awaitGap() connection.Event {
	r.t.Helper()
	return r.awaitFunc("deaf window", func(events []connection.Event) (connection.Event, bool) {
		if i := slices.IndexFunc(events, isGap); i >= 0 {
			return events[i], true
		}
		return connection.Event{}, false
	})
}

// isGap reports whether e ends a time in which messages could be missed. After a false alarm, it does not.
func isGap(e connection.Event) bool { return e.Kind == connection.EventResumed && e.Deaf() > 0 }

func (r *record) count(kind connection.EventKind) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.events {
		if e.Kind == kind {
			n++
		}
	}
	return n
}

// gaps returns the number of deaf windows.
func (r *record) gaps() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.events {
		if isGap(e) {
			n++
		}
	}
	return n
}

// String returns the events, one a line.
func (r *record) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var b strings.Builder
	for _, e := range r.events {
		fmt.Fprintf(&b, "%s %v\n", e.At.Format("15:04:05.000"), e)
	}
	return b.String()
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
	cfg.OnEvent = r.add
	options = slices.Concat([]nats.Option{nats.ReconnectWait(50 * time.Millisecond)}, options, []nats.Option{nats.MaxReconnects(-1), guard.Option(cfg)})
	nc := must[*nats.Conn](t)(natsConnect(url, options...))
	t.Cleanup(func() {
		nc.Close()
		r.await(connection.EventClosed, 1)
	})
	return nc, r
}
