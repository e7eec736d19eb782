package integration_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// A broker's host vanishes, and no FIN arrives. Every client, with its defaults, detects it in time, reports the cause,
// and continues when the host is back. The deaf windows that it reports contain all missed messages.
func TestCrashWithoutFIN(t *testing.T) {
	t.Parallel()
	each(t, bothModes, testCrash)
}

func testCrash(t *testing.T, mode fault.Mode, broker string) {
	h := newHost(t, mode, broker)
	a, b := listen(t, h, subscriber.Config{}), listen(t, h, subscriber.Config{})
	idle := listen(t, h, subscriber.Config{})
	nothing := idle.collect(t, "nothing", "")
	plain := a.collect(t, "numbers.all", "")
	wild := b.collect(t, "numbers.>", "")
	members := []*numbers{a.collect(t, "numbers.*", "group"), b.collect(t, "numbers.*", "group")}
	f := startFeed(t, h, publisher.Config{}, "numbers.all", 1, 0)
	plain.await(t, 200)
	wild.await(t, 200)

	diaries := map[string]*eventLog{"a": &a.events, "b": &b.events, "idle": &idle.events, "feed": &f.events}
	before := make(map[string]int)
	for who, d := range diaries {
		before[who] = d.len()
	}
	vanished := h.vanish(t)
	for who, d := range diaries {
		lost := d.await(t, before[who], subscriber.EventLost)
		silence := checkStale(t, who, lost)
		if who == "feed" { // the feed fills the socket of a proxy that accepts no data
			checkCause(t, who, lost, causesOfVanishing(mode), subscriber.CauseNotReading)
		} else {
			checkCause(t, who, lost, causesOfVanishing(mode))
		}
		t.Logf("%s: silent for %v: %v", who, silence, lost.Event)
	}
	h.comeBack(t)
	for who, d := range diaries {
		resumed := d.awaitDeaf(t, before[who])
		lost := d.await(t, before[who], subscriber.EventLost)
		if resumed.DeafFrom.After(lost.Loss.Evidence.LastHeard) || resumed.DeafTo.Before(vanished) {
			t.Errorf("%s: deaf from %v to %v, last heard %v, vanished %v", who,
				resumed.DeafFrom, resumed.DeafTo, lost.Loss.Evidence.LastHeard, vanished)
		}
	}

	again := f.next()
	plain.await(t, again+200)
	total := f.finish(t)
	plain.await(t, total-1)
	wild.await(t, total-1)
	awaitUnion(t, members, again, total)
	checkOrder(t, "plain", plain)
	checkOrder(t, "wildcard", wild)
	t.Logf("of %d numbers the plain subscription missed %d, the wildcard %d, the queue group %d", total,
		checkMissed(t, "plain", plain, f, a), checkMissed(t, "wildcard", wild, f, b),
		checkShared(t, f, 0, members, a, b))
	if got := nothing.list(t); len(got) != 0 {
		t.Errorf("the idle subscriber received %v", got)
	}
	for who, d := range diaries {
		if n := d.gaps(); n != 1 {
			t.Errorf("%s lost its connection %d times:\n%s", who, n, d)
		}
	}
}

// awaitUnion waits until the members of a queue group together have received as many numbers as there are from first to
// before total.
func awaitUnion(t *testing.T, members []*numbers, first, total int) {
	t.Helper()
	testenv.Eventually(t, "the queue group has received the last numbers", func() bool {
		got := 0
		for _, m := range members {
			for _, n := range m.list(t) {
				if n >= first {
					got++
				}
			}
		}
		return got >= total-first
	})
	for k, m := range members {
		if list := m.list(t); len(list) == 0 || list[len(list)-1] < first {
			t.Errorf("member %d of the queue group receives nothing since the crash", k)
		}
	}
}

// If a host is back before the heartbeat's bound, it resets connections that it does not know. The client detects that
// with the next packet, and not only at the bound.
func TestHostBackBeforeDetection(t *testing.T) {
	t.Parallel()
	each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h := newHost(t, mode, broker)
		// The broker starts again before the last probe is overdue.
		beat := heartbeat.Config{Idle: 3 * time.Second, Interval: patience, Probes: 1}
		idle := listen(t, h, subscriber.Config{Heartbeat: beat})
		got := idle.collect(t, "numbers", "")
		h.vanish(t)
		h.comeBack(t)
		lost := idle.events.await(t, 0, subscriber.EventLost)
		checkCause(t, "idle", lost, subscriber.CauseReset)
		idle.events.await(t, 0, subscriber.EventResumed)
		f := startFeed(t, h, publisher.Config{}, "numbers", 1, 0)
		got.await(t, 100)
		if n := idle.events.gaps(); n != 1 {
			t.Errorf("lost %d times:\n%s", n, &idle.events)
		}
		f.finish(t)
		t.Logf("reset after %v of silence", lost.Loss.Evidence.Silence)
	})
}

// The socket of a publisher is full when the host vanishes. The publisher still detects the loss in time. Waiting calls
// of Publish return when their contexts end. Then the publisher continues with the new broker.
func TestCrashAtFullSpeed(t *testing.T) {
	t.Parallel()
	each(t, bothModes, func(t *testing.T, mode fault.Mode, broker string) {
		h := newHost(t, mode, broker)
		// This publisher does not detect the loss. So its calls wait for space, however late they begin.
		waiting, err := publisher.Connect(t.Context(), h.url(), publisher.Config{KeepTrying: true, Heartbeat: heartbeat.Within(2 * patience), CloseTimeout: -1})
		testenv.Must(t, err)
		defer waiting.Close() // its error because of the vanished host does not matter
		p := startFlood(t, h, publisher.Config{})
		p.awaitMore(t, 16<<20)

		h.vanish(t)
		checkContextEnds(t, waiting)
		lost := p.events.await(t, 0, publisher.EventLost)
		silence := checkStale(t, "publisher", lost)
		if mode == fault.PacketsDropped {
			checkCause(t, "publisher", lost, causesOfFullSocket...)
		} else {
			checkCause(t, "publisher", lost, publisher.CauseNotReading, publisher.CauseFrozen)
		}
		if lost.Unconfirmed.Messages == 0 {
			t.Error("nothing is unconfirmed although the socket was full")
		}
		h.comeBack(t)
		p.events.await(t, 0, publisher.EventResumed)
		p.awaitMore(t, 16<<20)
		p.stop()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		testenv.Must(t, p.Flush(ctx))
		t.Logf("silent for %v, %v unconfirmed, longest Publish %v", silence, lost.Unconfirmed,
			time.Duration(p.longest.Load()).Round(time.Millisecond))
	})
}

// checkContextEnds checks that a Publish that waits for space returns when its context ends, and that Status does not
// block meanwhile.
func checkContextEnds(t *testing.T, p *publisher.Publisher) {
	t.Helper()
	payload := make([]byte, 4096)
	for began := time.Now(); time.Since(began) < patience; {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		err := p.Publish(ctx, "flood", payload)
		cancel()
		switch {
		case err == nil: // there was still space
		case !errors.Is(err, context.DeadlineExceeded):
			t.Fatalf("Publish returned %v while the socket was full", err)
		case p.Status().Queued.Messages > 0: // otherwise the context had ended before the call
			return
		}
	}
	t.Errorf("Publish never waited for space: %+v", p.Status())
}
