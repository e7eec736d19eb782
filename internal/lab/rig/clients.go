package rig

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// EventLog records the events of a client, and knows when the latest fault began.
type EventLog struct {
	eventlog.Log
	first atomic.Int64 // Await ignores the entries before this index
}

// Len returns the number of events so far, for the argument from of Await.
func (d *EventLog) Len() int { return len(d.Entries()) }

// BeginFault makes Await ignore the events so far. On a busy machine, a broker can stall before the test's fault. The
// events of that stall must not be mistaken for those of the fault.
func (d *EventLog) beginFault() { d.first.Store(int64(d.Len())) }

// Await returns the first event of a kind since the latest fault began, whose index is at least from.
func (d *EventLog) Await(t *testing.T, from int, kind subscriber.EventKind) (e eventlog.Entry) {
	t.Helper()
	return d.AwaitMatch(t, from, kind, func(eventlog.Entry) bool { return true })
}

// AwaitDeaf waits for an EventResumed with a deaf window. One without shows that a connection was only slow.
func (d *EventLog) AwaitDeaf(t *testing.T, from int) eventlog.Entry {
	t.Helper()
	return d.AwaitMatch(t, from, subscriber.EventResumed, func(e eventlog.Entry) bool { return e.Deaf() > 0 })
}

func (d *EventLog) AwaitMatch(t *testing.T, from int, kind subscriber.EventKind, match func(eventlog.Entry) bool) (e eventlog.Entry) {
	t.Helper()
	from = max(from, int(d.first.Load()))
	e, _ = d.First(t, fmt.Sprintf("event %q", kind), from, func(e eventlog.Entry) bool { return e.Kind == kind && match(e) })
	return e
}

// Gaps returns how often the connection was lost and messages could be missed. On a busy machine, there can be further
// losses without a deaf window: the old connection was only slow.
func (d *EventLog) Gaps() (n int) {
	for _, e := range d.All(subscriber.EventResumed) {
		if e.Deaf() > 0 {
			n++
		}
	}
	return n
}

// Listener is a Vigil subscriber with an event log.
type Listener struct {
	*subscriber.Subscriber
	Events EventLog
}

// Listen connects to h.
func Listen(t *testing.T, h *Host, cfg subscriber.Config) *Listener {
	t.Helper()
	l := new(Listener)
	cfg.OnEvent = l.Events.Add
	cfg.KeepTrying = true
	h.AddLog(&l.Events)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	var err error
	l.Subscriber, err = subscriber.Connect(ctx, h.URL(), cfg)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = l.Close() }) // unhandled messages are not an error here
	return l
}

// Collect subscribes, as a member of queue if that is not empty, and records the numbers that arrive.
func (l *Listener) Collect(t *testing.T, pattern, queue string) *Numbers {
	t.Helper()
	if queue == "" {
		return l.CollectWith(t, pattern)
	}
	return l.CollectWith(t, pattern, subscriber.Queue(queue))
}

// awaitPong waits until the broker has all subscriptions. A broker that stalls on a busy machine interrupts a Flush. The
// events still show that loss.
func (l *Listener) awaitPong(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	for {
		err := l.Flush(ctx)
		interrupted, ok := errors.AsType[*subscriber.InterruptedError](err)
		if !ok || !interrupted.Loss.Cause.Stale() {
			testenv.Must(t, err)
			return
		}
	}
}

// AwaitHeartbeat waits until an idle connection receives data, which can only belong to the heartbeat.
func (l *Listener) AwaitHeartbeat(t *testing.T) {
	t.Helper()
	l.awaitPong(t)
	before := l.Stats().Connection.InBytes
	testenv.Eventually(t, "a heartbeat", func() bool { return l.Stats().Connection.InBytes > before })
}

// CollectWith subscribes with options, and records the numbers that arrive.
func (l *Listener) CollectWith(t *testing.T, pattern string, options ...subscriber.Option) *Numbers {
	t.Helper()
	n := new(Numbers)
	_, err := l.SubscribeFunc(pattern, func(m *subscriber.Msg) { n.Add(m.Data) }, options...)
	testenv.Must(t, err)
	l.awaitPong(t)
	return n
}

// Numbers has the numbered messages of one subscription. The zero value is ready.
type Numbers struct {
	State
	order   []int       // guarded by State
	Times   map[int]int // guarded by State; how often each number arrived
	High    int         // guarded by State; one more than the highest
	invalid string      // guarded by State; a message that was not a number
}

// Add records a message. It contains a number, and padding after a space.
func (n *Numbers) Add(data []byte) {
	text, _, _ := strings.Cut(string(data), " ")
	k, err := strconv.Atoi(text)
	n.Update(func() {
		if err != nil {
			n.invalid = string(data)
			return
		}
		n.order = append(n.order, k)
		if n.Times == nil {
			n.Times = make(map[int]int)
		}
		n.Times[k]++
		n.High = max(n.High, k+1)
	})
}

// Await waits until number k or a higher one has arrived.
func (n *Numbers) Await(t *testing.T, k int) {
	t.Helper()
	high := 0
	if !n.Reached(t, func() bool { high = n.High; return high > k }) {
		t.Fatalf("number %d did not come, the highest was %d", k, high-1)
	}
}

// List returns the numbers in the order in which they arrived.
func (n *Numbers) List(t *testing.T) (order []int) {
	t.Helper()
	n.View(func() {
		order = slices.Clone(n.order)
		if n.invalid != "" {
			t.Errorf("a message that was never sent: %q", n.invalid)
		}
	})
	return order
}

// Feed publishes one number after another, and records its events.
type Feed struct {
	*publisher.Publisher
	Events EventLog

	State
	At []time.Time // guarded by State; at[n] is when number n was passed to Publish

	cancel context.CancelFunc
	done   chan error
}

// NumberInterval is the average time between two numbers of the slowest feed.
const NumberInterval = 2 * time.Millisecond

// BurstLength is how many numbers the slowest feed publishes at a time. Single messages need far more CPU time: each
// one wakes the publisher, the broker and the subscriber.
const BurstLength = 10

// StartFeed connects to h and publishes speed × 500 numbers a second, with padding after them, until Finish or the end
// of the test.
func StartFeed(t *testing.T, h *Host, cfg publisher.Config, subject string, speed, padding int) *Feed {
	t.Helper()
	f := &Feed{done: make(chan error, 1)}
	cfg.OnEvent = f.Events.Add
	cfg.KeepTrying = true
	h.AddLog(&f.Events)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	var err error
	f.Publisher, err = publisher.Connect(ctx, h.URL(), cfg)
	testenv.Must(t, err)
	ctx, f.cancel = context.WithCancel(context.Background())
	// Owned by the feed; ends with cancel; Finish or the cleanup waits for it.
	go func() { f.done <- f.run(ctx, subject, speed*BurstLength, strings.Repeat("x", padding)) }()
	t.Cleanup(func() {
		f.cancel()
		f.done <- <-f.done
		_ = f.Close() // unconfirmed messages are not an error here
	})
	return f
}

func (f *Feed) run(ctx context.Context, subject string, burst int, padding string) error {
	tick := time.NewTicker(BurstLength * NumberInterval)
	defer tick.Stop()
	for n := 0; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		for range burst {
			now := time.Now()
			f.Update(func() { f.At = append(f.At, now) })
			// Not ctx: Finish must know which numbers were accepted.
			if err := f.Publish(context.Background(), subject, fmt.Appendf(nil, "%d %s", n, padding)); err != nil {
				return fmt.Errorf("number %d: %w", n, err)
			}
			n++
		}
	}
}

// Next returns the number that will be published next.
func (f *Feed) Next() (n int) {
	f.View(func() { n = len(f.At) })
	return n
}

// Finish stops the feed, waits until the broker has received everything, and returns how many numbers there were.
func (f *Feed) Finish(t *testing.T) int {
	t.Helper()
	f.cancel()
	err := <-f.done
	f.done <- err // for the cleanup
	testenv.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	testenv.Must(t, f.Flush(ctx))
	return f.Next()
}
