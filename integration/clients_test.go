package integration_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// eventLog records the events of a client, and knows when the latest fault began.
type eventLog struct {
	eventlog.Log
	first atomic.Int64 // await ignores the entries before this index
}

// len returns the number of events so far, for the argument from of await.
func (d *eventLog) len() int { return len(d.Entries()) }

// beginFault makes await ignore the events so far. On a busy machine, a broker can stall before the test's fault. The
// events of that stall must not be mistaken for those of the fault.
func (d *eventLog) beginFault() { d.first.Store(int64(d.len())) }

// await returns the first event of a kind since the latest fault began, whose index is at least from.
func (d *eventLog) await(t *testing.T, from int, kind subscriber.EventKind) (e eventlog.Entry) {
	t.Helper()
	return d.awaitMatch(t, from, kind, func(eventlog.Entry) bool { return true })
}

// awaitDeaf waits for an EventResumed with a deaf window. One without shows that a connection was only slow.
func (d *eventLog) awaitDeaf(t *testing.T, from int) eventlog.Entry {
	t.Helper()
	return d.awaitMatch(t, from, subscriber.EventResumed, func(e eventlog.Entry) bool { return e.Deaf() > 0 })
}

func (d *eventLog) awaitMatch(t *testing.T, from int, kind subscriber.EventKind, match func(eventlog.Entry) bool) (e eventlog.Entry) {
	t.Helper()
	from = max(from, int(d.first.Load()))
	e, _ = d.First(t, fmt.Sprintf("event %q", kind), from, func(e eventlog.Entry) bool { return e.Kind == kind && match(e) })
	return e
}

// gaps returns how often the connection was lost and messages could be missed. On a busy machine, there can be further
// losses without a deaf window: the old connection was only slow.
func (d *eventLog) gaps() (n int) {
	for _, e := range d.All(subscriber.EventResumed) {
		if e.Deaf() > 0 {
			n++
		}
	}
	return n
}

// listener is a Vigil subscriber with an event log.
type listener struct {
	*subscriber.Subscriber
	events eventLog
}

// listen connects to h.
func listen(t *testing.T, h *host, cfg subscriber.Config) *listener {
	t.Helper()
	l := new(listener)
	cfg.OnEvent = l.events.Add
	cfg.KeepTrying = true
	h.addLog(&l.events)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var err error
	l.Subscriber, err = subscriber.Connect(ctx, h.url(), cfg)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = l.Close() }) // unhandled messages are not an error here
	return l
}

// collect subscribes, as a member of queue if that is not empty, and records the numbers that arrive.
func (l *listener) collect(t *testing.T, pattern, queue string) *numbers {
	t.Helper()
	if queue == "" {
		return l.collectWith(t, pattern)
	}
	return l.collectWith(t, pattern, subscriber.Queue(queue))
}

// awaitHeartbeat waits until an idle connection receives data, which can only belong to the heartbeat.
func (l *listener) awaitHeartbeat(t *testing.T) {
	t.Helper()
	testenv.Must(t, l.Flush(t.Context()))
	before := l.Stats().Connection.InBytes
	testenv.Eventually(t, "a heartbeat", func() bool { return l.Stats().Connection.InBytes > before })
}

// collectWith subscribes with options, and records the numbers that arrive.
func (l *listener) collectWith(t *testing.T, pattern string, options ...subscriber.Option) *numbers {
	t.Helper()
	n := &numbers{times: make(map[int]int)}
	_, err := l.SubscribeFunc(pattern, func(m *subscriber.Msg) { n.add(m.Data) }, options...)
	testenv.Must(t, err)
	testenv.Must(t, l.Flush(t.Context()))
	return n
}

// numbers has the numbered messages of one subscription.
type numbers struct {
	state
	order   []int       // guarded by mu
	times   map[int]int // guarded by mu; how often each number arrived
	high    int         // guarded by mu; one more than the highest
	invalid string      // guarded by mu; a message that was not a number
}

// add records a message. It contains a number, and padding after a space.
func (n *numbers) add(data []byte) {
	text, _, _ := strings.Cut(string(data), " ")
	k, err := strconv.Atoi(text)
	n.update(func() {
		if err != nil {
			n.invalid = string(data)
			return
		}
		n.order = append(n.order, k)
		n.times[k]++
		n.high = max(n.high, k+1)
	})
}

// await waits until number k or a higher one has arrived.
func (n *numbers) await(t *testing.T, k int) {
	t.Helper()
	high := 0
	if !n.reached(t, func() bool { high = n.high; return high > k }) {
		t.Fatalf("number %d did not come, the highest was %d", k, high-1)
	}
}

// list returns the numbers in the order in which they arrived.
func (n *numbers) list(t *testing.T) (order []int) {
	t.Helper()
	n.read(func() {
		order = slices.Clone(n.order)
		if n.invalid != "" {
			t.Errorf("a message that was never sent: %q", n.invalid)
		}
	})
	return order
}

// feed publishes one number after another, and records its events.
type feed struct {
	*publisher.Publisher
	events eventLog

	state
	at []time.Time // guarded by mu; at[n] is when number n was passed to Publish

	cancel context.CancelFunc
	done   chan error
}

// numberInterval is the average time between two numbers of the slowest feed.
const numberInterval = 2 * time.Millisecond

// burstLength is how many numbers the slowest feed publishes at a time. Single messages need far more CPU time: each
// one wakes the publisher, the broker and the subscriber.
const burstLength = 10

// startFeed connects to h and publishes speed × 500 numbers a second, with padding after them, until finish or the end
// of the test.
func startFeed(t *testing.T, h *host, cfg publisher.Config, subject string, speed, padding int) *feed {
	t.Helper()
	f := &feed{done: make(chan error, 1)}
	cfg.OnEvent = f.events.Add
	cfg.KeepTrying = true
	h.addLog(&f.events)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var err error
	f.Publisher, err = publisher.Connect(ctx, h.url(), cfg)
	testenv.Must(t, err)
	ctx, f.cancel = context.WithCancel(context.Background())
	// Owned by the feed; ends with cancel; finish or the cleanup waits for it.
	go func() { f.done <- f.run(ctx, subject, speed*burstLength, strings.Repeat("x", padding)) }()
	t.Cleanup(func() {
		f.cancel()
		f.done <- <-f.done
		_ = f.Close() // unconfirmed messages are not an error here
	})
	return f
}

func (f *feed) run(ctx context.Context, subject string, burst int, padding string) error {
	tick := time.NewTicker(burstLength * numberInterval)
	defer tick.Stop()
	for n := 0; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		for range burst {
			now := time.Now()
			f.update(func() { f.at = append(f.at, now) })
			// Not ctx: finish must know which numbers were accepted.
			if err := f.Publish(context.Background(), subject, fmt.Appendf(nil, "%d %s", n, padding)); err != nil {
				return fmt.Errorf("number %d: %w", n, err)
			}
			n++
		}
	}
}

// next returns the number that will be published next.
func (f *feed) next() (n int) {
	f.read(func() { n = len(f.at) })
	return n
}

// finish stops the feed, waits until the broker has received everything, and returns how many numbers there were.
func (f *feed) finish(t *testing.T) int {
	t.Helper()
	f.cancel()
	err := <-f.done
	f.done <- err // for the cleanup
	testenv.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	testenv.Must(t, f.Flush(ctx))
	return f.next()
}
