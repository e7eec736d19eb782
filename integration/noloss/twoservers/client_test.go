//go:build slow

package twoservers_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// clientName is the name of the client under test.
const clientName = "under-test"

// client is a subscriber that records its events.
type client struct {
	*subscriber.Subscriber
	t       *testing.T
	cluster *cluster

	mu     sync.Mutex
	events []subscriber.Event
}

// connect connects the client under test. Unless cfg has a heartbeat, it detects a dead server within a second.
func (c *cluster) connect(urls string, cfg subscriber.Config) *client {
	c.t.Helper()
	cl := &client{t: c.t, cluster: c}
	cfg.Name, cfg.KeepTrying = clientName, true
	if cfg.Heartbeat == nil {
		cfg.Heartbeat = quickHeartbeat
	}
	onEvent := cfg.OnEvent
	cfg.OnEvent = func(e subscriber.Event) {
		if onEvent != nil {
			onEvent(e)
		}
		cl.mu.Lock()
		defer cl.mu.Unlock()
		cl.events = append(cl.events, e)
	}
	var err error
	cl.Subscriber, err = subscriber.Connect(patient(c.t), urls, cfg)
	testenv.Must(c.t, err)
	c.t.Cleanup(func() {
		status := cl.Status()
		cl.Close()
		if c.t.Failed() {
			c.t.Logf("at the end: %v at %s, second line %q, %v (%v)", status.State, status.Server, status.SecondLine, status.Protection, status.ProtectionErr)
			for _, e := range cl.eventsOf() {
				c.t.Logf("%s %v", e.At.Format(timeOfDay), e)
			}
		}
	})
	return cl
}

const timeOfDay = "15:04:05.000"

var quickHeartbeat = heartbeat.Within(time.Second)

// patientHeartbeat is for tests in which no connection may become stale, however busy the machine is.
var patientHeartbeat = heartbeat.Within(time.Minute)

// eventsOf returns the events of some kinds so far. Without arguments, it returns all events.
func (c *client) eventsOf(kinds ...subscriber.EventKind) []subscriber.Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.events), func(e subscriber.Event) bool {
		return len(kinds) > 0 && !slices.Contains(kinds, e.Kind)
	})
}

// awaitEvent returns the first event of a kind for which matches returns true. matches may be nil.
func (c *client) awaitEvent(kind subscriber.EventKind, matches func(subscriber.Event) bool) (found subscriber.Event) {
	c.t.Helper()
	testenv.Eventually(c.t, fmt.Sprintf("the event %q", kind), func() bool {
		for _, found = range c.eventsOf(kind) {
			if matches == nil || matches(found) {
				return true
			}
		}
		return false
	})
	return found
}

// wantNo checks that there was no event of these kinds.
func (c *client) wantNo(kinds ...subscriber.EventKind) {
	c.t.Helper()
	for _, e := range c.eventsOf(kinds...) {
		c.t.Errorf("unexpected event: %v", e)
	}
}

// main returns the main server.
func (c *client) main() *brokertest.Broker { return c.cluster.at(c.Status().Server) }

// awaitProtected waits until the client is protected, and returns its two servers.
func (c *client) awaitProtected() (main, second *brokertest.Broker) {
	c.t.Helper()
	var s subscriber.Status
	testenv.Eventually(c.t, "protection", func() bool {
		s = c.Status()
		return s.Protection == subscriber.Protected && s.State == subscriber.StateConnected && s.SecondLine != ""
	})
	return c.cluster.at(s.Server), c.cluster.at(s.SecondLine)
}

// awaitMove waits until the client has left a server, and returns the EventResumed.
func (c *client) awaitMove(from *brokertest.Broker) subscriber.Event {
	c.t.Helper()
	return c.awaitEvent(subscriber.EventResumed, func(e subscriber.Event) bool {
		return e.Loss.Server == from.URL() && e.Server != from.URL()
	})
}

// awaitFailover waits until the client has left a dead server without a deaf window, and is protected by two others.
func (c *client) awaitFailover(dead *brokertest.Broker) {
	c.t.Helper()
	resumed := c.awaitMove(dead)
	if resumed.Deaf() != 0 {
		c.t.Errorf("the deaf window is %v, want none", resumed.Deaf())
	}
	c.awaitEvent(subscriber.EventProtected, func(e subscriber.Event) bool { return !e.At.Before(resumed.At) })
	main, second := c.awaitProtected()
	if main == dead || second == dead || main == second {
		c.t.Errorf("protected by %s and %s after the failure of %s", main.URL(), second.URL(), dead.URL())
	}
}

// receiver records the numbers of the messages of a subscription.
type receiver struct {
	*subscriber.Subscription
	t *testing.T

	mu      sync.Mutex
	numbers []int
}

// subscribe makes a subscription whose handler only records.
func (c *client) subscribe(subject string, opts ...subscriber.Option) *receiver {
	c.t.Helper()
	return c.subscribeFunc(subject, func(*subscriber.Msg) {}, opts...)
}

// subscribeFunc makes a subscription whose handler calls handle, and then records the message.
func (c *client) subscribeFunc(subject string, handle func(*subscriber.Msg), opts ...subscriber.Option) *receiver {
	c.t.Helper()
	r := &receiver{t: c.t}
	var err error
	r.Subscription, err = c.SubscribeFunc(subject, func(m *subscriber.Msg) {
		handle(m)
		r.record(m.Data)
	}, opts...)
	testenv.Must(c.t, err)
	return r
}

func (r *receiver) record(data []byte) {
	n := numberOf(data)
	if !bytes.Equal(data, payload(n, len(data))) {
		r.t.Errorf("message %d is damaged", n)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.numbers = append(r.numbers, n)
}

func (r *receiver) received() []int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.numbers)
}

// awaitMore waits for n more messages.
func (r *receiver) awaitMore(n int) {
	r.t.Helper()
	want := len(r.received()) + n
	testenv.Eventually(r.t, fmt.Sprintf("%d more messages", n), func() bool { return len(r.received()) >= want })
}

// awaitNumber waits for the message with a number.
func (r *receiver) awaitNumber(n int) {
	r.t.Helper()
	testenv.Eventually(r.t, fmt.Sprintf("message %d", n), func() bool { return slices.Contains(r.received(), n) })
}

// missed checks that the messages have arrived once and in order. It returns the numbers that are missing between them.
func (r *receiver) missed() (missed []int) {
	r.t.Helper()
	numbers := r.received()
	for i := 1; i < len(numbers); i++ {
		if numbers[i] <= numbers[i-1] {
			r.t.Errorf("message %d arrived after %d: %v", numbers[i], numbers[i-1], numbers)
			return nil
		}
		for n := numbers[i-1] + 1; n < numbers[i]; n++ {
			missed = append(missed, n)
		}
	}
	return missed
}

// wantAll checks that all messages from the first received one up to last arrive, once and in order.
func (r *receiver) wantAll(last int) {
	r.t.Helper()
	r.awaitNumber(last)
	if missed := r.missed(); len(missed) > 0 {
		r.t.Errorf("missed %d messages: %v", len(missed), missed)
	}
}

// payload returns the data of message n. size is at least 8.
func payload(n, size int) []byte {
	data := bytes.Repeat([]byte{byte(n)}, size)
	binary.BigEndian.PutUint64(data, uint64(n))
	return data
}

func numberOf(data []byte) int { return int(binary.BigEndian.Uint64(data)) }

// feed publishes messages with the numbers 0, 1, 2 and so on.
type feed struct {
	stop func() (last int) // returns the number of the last message; more than one call is harmless

	// For each message, a time before it was published, and one after its server had it. Read them after stop.
	before, after []time.Time
}

// usualGap is the time between two messages of most feeds.
const usualGap = 20 * time.Millisecond

// startFeed calls publish with the next number after each gap.
func startFeed(t *testing.T, gap time.Duration, publish func(n int) error) *feed {
	f, stop := &feed{}, make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for n := 0; ; n++ {
			f.before = append(f.before, time.Now())
			if err := publish(n); err != nil {
				t.Errorf("publish message %d: %v", n, err)
			}
			f.after = append(f.after, time.Now())
			select {
			case <-stop:
				return
			case <-time.After(gap):
			}
		}
	})
	f.stop = sync.OnceValue(func() int {
		close(stop)
		running.Wait()
		return len(f.before) - 1
	})
	t.Cleanup(func() { f.stop() })
	return f
}

// feed publishes small messages at a server, each to all subjects.
func (c *cluster) feed(b *brokertest.Broker, subjects ...string) *feed {
	c.t.Helper()
	return startFeed(c.t, usualGap, publishTo(c.direct(b), 16, subjects...))
}

// publishTo returns a function that publishes a message to all subjects, and waits until the server has them.
func publishTo(nc *nats.Conn, size int, subjects ...string) func(n int) error {
	return func(n int) error {
		for _, subject := range subjects {
			if err := nc.Publish(subject, payload(n, size)); err != nil {
				return err
			}
		}
		return nc.FlushTimeout(testenv.Patience)
	}
}

// patient returns a context for a call that must succeed.
func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	t.Cleanup(cancel)
	return ctx
}
