//go:build slow

package truereports_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"vigil/heartbeat"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// A publisher continues after the loss of its broker. Every message has arrived, or was reported as unconfirmed. All
// arrive in order and once, with one gap at most.
func TestPublisherReportsEachMessage(t *testing.T) {
	t.Parallel()
	ends := []struct {
		name string
		mode fault.Mode
		end  func(t *testing.T, h *rig.Host)
		back func(t *testing.T, h *rig.Host)
	}{
		{"crash", fault.PacketsDropped, func(t *testing.T, h *rig.Host) { h.Vanish(t) }, func(t *testing.T, h *rig.Host) { h.ComeBack(t) }},
		{"kill", rig.OnLoopback, func(_ *testing.T, h *rig.Host) { h.Kill() }, func(t *testing.T, h *rig.Host) { h.Start(t) }},
	}
	loads := map[string]load{
		// All messages before the end of the broker are confirmed. So the numbers must match exactly.
		"at rest, large": {padding: 4000, maxInFlight: 100, idleAtEnd: true},
		"at rest, small": {padding: 20, maxInFlight: 100, idleAtEnd: true},
		"in flight":      {padding: 200, maxInFlight: 500},
	}
	for _, e := range ends {
		for name, load := range loads {
			for _, broker := range lab.Brokers() {
				t.Run(e.name+"/"+name+"/"+broker, func(t *testing.T) {
					t.Parallel()
					h := rig.NewHost(t, e.mode, broker)
					testAccount(t, h, load, func() { e.end(t, h) }, func() { e.back(t, h) })
				})
			}
		}
	}
}

// load describes how much is published.
type load struct {
	padding     int  // bytes after the number
	maxInFlight int  // maximum of published numbers that have not arrived, while there is a broker
	idleAtEnd   bool // none is in flight when the broker ends
}

func testAccount(t *testing.T, h *rig.Host, load load, end, back func()) {
	l := rig.Listen(t, h, subscriber.Config{MaxPending: -1, MaxPendingBytes: -1})
	got := l.Collect(t, "numbers", "")
	// The publisher connects only when the subscriber is subscribed again. Otherwise the new broker could drop messages
	// because there is no subscriber.
	g := new(rig.Gate)
	p := startCounter(t, h, g, got, load)
	got.Await(t, 2000)

	g.Set(false)
	if load.idleAtEnd {
		p.rest(t)
	}
	end()
	p.set(unbound) // the socket is soon full, and then messages go to the buffer
	lost := p.events.Await(t, 0, publisher.EventLost)
	testenv.Eventually(t, "messages are queued without a connection", func() bool { return p.Status().Queued.Messages > 50 })
	back()
	l.Events.Await(t, 0, subscriber.EventResumed)
	p.set(bound)
	g.Set(true)
	resumed := p.events.Await(t, 0, publisher.EventResumed)
	got.Await(t, p.next()+1000)
	total := p.finish(t)
	got.Await(t, total-1)

	missing := checkOneGap(t, got)
	// EventLost also counts messages that were not written to the socket yet.
	unsure, under := int(resumed.Unconfirmed.Messages), load.maxInFlight
	if load.idleAtEnd {
		if missing != unsure {
			t.Errorf("%d of %d numbers are missing, %d were reported unconfirmed", missing, total, unsure)
		}
	} else if missing > unsure+under { // confirmed, but still on their way from the broker
		t.Errorf("%d of %d numbers are missing, %d were reported unconfirmed, %d in flight", missing, total, unsure, under)
	}
	if stats := p.Stats(); lost.Unconfirmed.Messages < resumed.Unconfirmed.Messages || stats.Unconfirmed != resumed.Unconfirmed ||
		stats.Losses < 1 || stats.OutMessages != int64(total) {
		t.Errorf("the numbers differ: lost %v, resumed %v, stats %+v, published %d", lost.Unconfirmed, resumed.Unconfirmed, stats, total)
	}
	t.Logf("%d published, %d missing, %d unconfirmed", total, missing, unsure)
}

// A frozen broker is not dead. When it continues, it handles the data that its kernel had accepted, and at the same
// time the data on the publisher's next connection. A subscriber that was connected all the time gets no message twice,
// because the publisher does not send messages again that it had written. No message is missing that was not reported
// as unconfirmed.
func TestFrozenBrokerGetsNothingTwice(t *testing.T) {
	t.Parallel()
	for _, broker := range lab.Brokers() {
		t.Run(broker, func(t *testing.T) {
			t.Parallel()
			h := rig.NewHost(t, rig.OnLoopback, broker)
			patient := heartbeat.Within(2 * testenv.Patience)
			l := rig.Listen(t, h, subscriber.Config{Heartbeat: patient, MaxPending: -1, MaxPendingBytes: -1})
			got := l.Collect(t, "numbers", "")
			// The buffers of the broker's kernel must become full in the middle of a write.
			g := &rig.Gate{SendBuffer: 16 << 10}
			p := startCounter(t, h, g, got, load{padding: 4000, maxInFlight: 100})
			got.Await(t, 1000)

			p.rest(t)
			g.Set(false)
			rig.Freeze(t, h)
			p.set(unbound)
			lost := p.events.Await(t, 0, publisher.EventLost)
			testenv.Eventually(t, "messages are queued without a connection", func() bool { return p.Status().Queued.Messages > 50 })
			p.set(bound)
			testenv.Must(t, h.Proc.Thaw())
			g.Set(true)
			p.events.Await(t, 0, publisher.EventResumed)
			got.Await(t, p.next()+100)
			total := p.finish(t)
			got.Await(t, total-1)
			times := make(map[int]int)
			for _, n := range got.List(t) {
				if times[n]++; times[n] > 1 {
					t.Fatalf("number %d arrived twice", n)
				}
			}
			if missing := total - len(times); missing > int(lost.Unconfirmed.Messages) {
				t.Errorf("%d numbers are missing, %v unconfirmed", missing, lost.Unconfirmed)
			}
			t.Logf("%d published, %d missing, %v unconfirmed", total, total-len(times), lost.Unconfirmed)
		})
	}
}

// checkOneGap checks that the numbers arrived in order from 0 on, with one gap at most. It returns the size of the gap.
func checkOneGap(t *testing.T, got *rig.Numbers) (missing int) {
	t.Helper()
	list := got.List(t)
	gaps := 0
	for k, n := range list[1:] {
		if n <= list[k] {
			t.Fatalf("received %d after %d", n, list[k])
		}
		if n != list[k]+1 {
			gaps++
			missing += n - list[k] - 1
		}
	}
	if list[0] != 0 || gaps > 1 {
		t.Errorf("received from %d on, with %d gaps, want from 0 on with one at most", list[0], gaps)
	}
	return missing
}

// counter publishes numbers without a pause.
type counter struct {
	*publisher.Publisher
	events rig.EventLog
	got    *rig.Numbers // the numbers that have arrived
	load   load

	// Guarded by got.mu.
	pace    pace
	resting bool  // it waits, and Publish has returned for all its numbers
	taken   int   // numbers that Publish has accepted
	err     error // an unexpected error

	resumed chan struct{}
	cancel  context.CancelFunc
	ended   chan struct{}
}

// pace defines when a counter may publish.
type pace int

const (
	bound   pace = iota // while less than load.maxInFlight numbers are in flight
	unbound             // always
	atRest              // never
)

// startCounter connects to h through the gate, and publishes numbers until finish or the end of the test.
func startCounter(t *testing.T, h *rig.Host, g *rig.Gate, got *rig.Numbers, load load) *counter {
	t.Helper()
	c := &counter{got: got, load: load, resumed: make(chan struct{}, 1), ended: make(chan struct{})}
	h.AddLog(&c.events)
	cfg := publisher.Config{Dial: g.Dial, OnEvent: func(e publisher.Event) {
		c.events.Add(e)
		if e.Kind == publisher.EventResumed {
			select {
			case c.resumed <- struct{}{}:
			default: // a false alarm on a busy machine
			}
		}
	}}
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	var err error
	c.Publisher, err = publisher.Connect(ctx, h.URL(), cfg)
	testenv.Must(t, err)
	ctx, c.cancel = context.WithCancel(context.Background())
	// Owned by the counter; ends with cancel; finish or the cleanup waits.
	go c.run(ctx)
	t.Cleanup(func() {
		c.cancel()
		<-c.ended
		_ = c.Close() // unconfirmed messages are not an error here
	})
	return c
}

func (c *counter) run(ctx context.Context) {
	defer close(c.ended)
	padding := strings.Repeat("x", c.load.padding)
	for n := 0; c.got.Wait(ctx, c.mayPublish) && ctx.Err() == nil; {
		// Not ctx: c.taken must have all accepted numbers.
		err := c.Publish(context.Background(), "numbers", fmt.Appendf(nil, "%d %s", n, padding))
		switch {
		case err == nil:
			n++
			c.got.Update(func() { c.taken = n })
		case errors.Is(err, publisher.ErrAwayBufferFull):
			select { // like an application: try the same number again later
			case <-c.resumed:
			case <-ctx.Done():
			}
		default:
			c.got.Update(func() { c.err = err })
			return
		}
	}
}

// mayPublish is called with got.mu held.
func (c *counter) mayPublish() bool {
	c.resting = c.pace == atRest
	return c.pace == unbound || c.pace == bound && c.taken-c.got.High < c.load.maxInFlight
}

func (c *counter) set(p pace) { c.got.Update(func() { c.pace = p }) }

// rest pauses the counter, and waits until all its numbers have arrived and are confirmed.
func (c *counter) rest(t *testing.T) {
	t.Helper()
	c.set(atRest)
	testenv.Eventually(t, "the publisher has paused, and all its numbers have arrived", func() (ok bool) {
		c.got.View(func() { ok = c.resting && c.got.High == c.taken })
		return ok
	})
	testenv.Must(t, c.Flush(t.Context()))
}

// next returns the number that will be published next.
func (c *counter) next() (n int) {
	c.got.View(func() { n = c.taken })
	return n
}

// finish stops the counter, waits until the broker has received its numbers, and returns how many there were.
func (c *counter) finish(t *testing.T) int {
	t.Helper()
	c.cancel()
	<-c.ended
	testenv.Must(t, c.err)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	testenv.Must(t, c.Flush(ctx))
	return c.next()
}
