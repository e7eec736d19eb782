package integration_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// A broker's host vanishes, and no FIN arrives. Every client, with its defaults, detects it in time, reports the cause,
// and continues when the host is back. The deaf windows that it reports contain all missed messages.
func TestCrashWithoutFIN(t *testing.T) {
	t.Parallel()
	rig.Each(t, rig.BothModes, testCrash)
}

func testCrash(t *testing.T, mode fault.Mode, broker string) {
	h := rig.NewHost(t, mode, broker)
	a, b := rig.Listen(t, h, subscriber.Config{}), rig.Listen(t, h, subscriber.Config{})
	idle := rig.Listen(t, h, subscriber.Config{})
	nothing := idle.Collect(t, "nothing", "")
	plain := a.Collect(t, "numbers.all", "")
	wild := b.Collect(t, "numbers.>", "")
	members := []*rig.Numbers{a.Collect(t, "numbers.*", "group"), b.Collect(t, "numbers.*", "group")}
	f := rig.StartFeed(t, h, publisher.Config{}, "numbers.all", 1, 0)
	plain.Await(t, 200)
	wild.Await(t, 200)

	diaries := map[string]*rig.EventLog{"a": &a.Events, "b": &b.Events, "idle": &idle.Events, "feed": &f.Events}
	before := make(map[string]int)
	for who, d := range diaries {
		before[who] = d.Len()
	}
	vanished := h.Vanish(t)
	for who, d := range diaries {
		lost := d.Await(t, before[who], subscriber.EventLost)
		silence := rig.CheckStale(t, who, lost)
		if who == "feed" { // the feed fills the socket of a proxy that accepts no data
			rig.CheckCause(t, who, lost, rig.CausesOfVanishing(mode), subscriber.CauseNotReading)
		} else {
			rig.CheckCause(t, who, lost, rig.CausesOfVanishing(mode))
		}
		t.Logf("%s: silent for %v: %v", who, silence, lost.Event)
	}
	h.ComeBack(t)
	for who, d := range diaries {
		resumed := d.AwaitDeaf(t, before[who])
		lost := d.Await(t, before[who], subscriber.EventLost)
		if resumed.DeafFrom.After(lost.Loss.Evidence.LastHeard) || resumed.DeafTo.Before(vanished) {
			t.Errorf("%s: deaf from %v to %v, last heard %v, vanished %v", who,
				resumed.DeafFrom, resumed.DeafTo, lost.Loss.Evidence.LastHeard, vanished)
		}
	}

	again := f.Next()
	plain.Await(t, again+200)
	total := f.Finish(t)
	plain.Await(t, total-1)
	wild.Await(t, total-1)
	awaitUnion(t, members, again, total)
	rig.CheckOrder(t, "plain", plain)
	rig.CheckOrder(t, "wildcard", wild)
	t.Logf("of %d numbers the plain subscription missed %d, the wildcard %d, the queue group %d", total,
		rig.CheckMissed(t, "plain", plain, f, a), rig.CheckMissed(t, "wildcard", wild, f, b),
		rig.CheckShared(t, f, 0, members, a, b))
	if got := nothing.List(t); len(got) != 0 {
		t.Errorf("the idle subscriber received %v", got)
	}
	for who, d := range diaries {
		if n := d.Gaps(); n != 1 {
			t.Errorf("%s lost its connection %d times:\n%s", who, n, d)
		}
	}
}

// awaitUnion waits until the members of a queue group together have received as many numbers as there are from first to
// before total.
func awaitUnion(t *testing.T, members []*rig.Numbers, first, total int) {
	t.Helper()
	testenv.Eventually(t, "the queue group has received the last numbers", func() bool {
		got := 0
		for _, m := range members {
			for _, n := range m.List(t) {
				if n >= first {
					got++
				}
			}
		}
		return got >= total-first
	})
	for k, m := range members {
		if list := m.List(t); len(list) == 0 || list[len(list)-1] < first {
			t.Errorf("member %d of the queue group receives nothing since the crash", k)
		}
	}
}

// If a host is back before the heartbeat's bound, it resets connections that it does not know. The client detects that
// with the next packet, and not only at the bound.
func TestHostBackBeforeDetection(t *testing.T) {
	t.Parallel()
	rig.Each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h := rig.NewHost(t, mode, broker)
		// The broker starts again before the last probe is overdue.
		beat := heartbeat.Config{Idle: 3 * time.Second, Interval: testenv.Patience, Probes: 1}
		idle := rig.Listen(t, h, subscriber.Config{Heartbeat: beat})
		got := idle.Collect(t, "numbers", "")
		h.Vanish(t)
		h.ComeBack(t)
		lost := idle.Events.Await(t, 0, subscriber.EventLost)
		rig.CheckCause(t, "idle", lost, subscriber.CauseReset)
		idle.Events.Await(t, 0, subscriber.EventResumed)
		f := rig.StartFeed(t, h, publisher.Config{}, "numbers", 1, 0)
		got.Await(t, 100)
		if n := idle.Events.Gaps(); n != 1 {
			t.Errorf("lost %d times:\n%s", n, &idle.Events)
		}
		f.Finish(t)
		t.Logf("reset after %v of silence", lost.Loss.Evidence.Silence)
	})
}

// The socket of a publisher is full when the host vanishes. The publisher still detects the loss in time. Waiting calls
// of Publish return when their contexts end. Then the publisher continues with the new broker.
func TestCrashAtFullSpeed(t *testing.T) {
	testenv.NeedAll(t) // it uses all CPUs
	t.Parallel()
	rig.Each(t, rig.BothModes, func(t *testing.T, mode fault.Mode, broker string) {
		h := rig.NewHost(t, mode, broker)
		// This publisher does not detect the loss. So its calls wait for space, however late they begin.
		waiting, err := publisher.Connect(t.Context(), h.URL(), publisher.Config{KeepTrying: true, Heartbeat: heartbeat.Within(2 * testenv.Patience), CloseTimeout: -1})
		testenv.Must(t, err)
		defer waiting.Close() // its error because of the vanished host does not matter
		p := rig.StartFlood(t, h, publisher.Config{})
		p.AwaitMore(t, 16<<20)

		h.Vanish(t)
		checkContextEnds(t, waiting)
		lost := p.Events.Await(t, 0, publisher.EventLost)
		silence := rig.CheckStale(t, "publisher", lost)
		if mode == fault.PacketsDropped {
			rig.CheckCause(t, "publisher", lost, rig.CausesOfFullSocket...)
		} else {
			rig.CheckCause(t, "publisher", lost, publisher.CauseNotReading, publisher.CauseFrozen)
		}
		if lost.Unconfirmed.Messages == 0 {
			t.Error("nothing is unconfirmed although the socket was full")
		}
		h.ComeBack(t)
		p.Events.Await(t, 0, publisher.EventResumed)
		p.AwaitMore(t, 16<<20)
		p.Stop()
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
		defer cancel()
		testenv.Must(t, p.Flush(ctx))
		t.Logf("silent for %v, %v unconfirmed, longest Publish %v", silence, lost.Unconfirmed,
			time.Duration(p.Longest.Load()).Round(time.Millisecond))
	})
}

// checkContextEnds checks that a Publish that waits for space returns when its context ends, and that Status does not
// block meanwhile.
func checkContextEnds(t *testing.T, p *publisher.Publisher) {
	t.Helper()
	payload := make([]byte, 4096)
	for began := time.Now(); time.Since(began) < testenv.Patience; {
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
