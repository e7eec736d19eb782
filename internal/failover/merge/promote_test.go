package merge

import (
	"slices"
	"testing"
	"time"

	"vigil/internal/failover/liveness"
)

// inFlight lets the main line pass over the message on, which is on a slower route.
func (s *script) inFlight() {
	s.onSecond(on, off)
	s.onMain(off)
}

func TestMessageInFlightSurvivesAnEarlierLostRoute(t *testing.T) {
	s := newAgreed()
	s.flow(500*ms, s.onSecond)
	s.flow(time.Second, s.onMain, s.onSecond)
	s.inFlight()
	s.checkFailover(t, nil, []Key{on})
	if g := s.TakeGap(""); g.Discarded != 10 {
		t.Errorf("the gap is %+v, want the 10 messages of the lost route", g)
	}
}

func TestMessageInFlightSurvivesALateStartOfTheMainLine(t *testing.T) {
	s := newScript()
	s.flow(100*ms, s.onSecond)
	s.flow(200*ms, s.onMain, s.onSecond)
	s.inFlight()
	s.checkFailover(t, nil, []Key{on})
}

// The route may just have come back, so the main line may have brought a newer message of the same publisher.
func TestPassedMessageOfALostRouteIsDiscarded(t *testing.T) {
	s := newAgreed()
	s.flow(500*ms, s.onSecond)
	s.inFlight()
	s.checkFailover(t, nil, nil)
}

func TestFailoverReportsDiscardsAfterTheWindowOfAStart(t *testing.T) {
	s := newScript()
	s.wait(Overlap + 50*ms)
	published := s.now
	s.inFlight()
	s.wait(Overlap + 50*ms)
	s.Promote(s.deliver, s.now)
	g := s.TakeGap("")
	if slices.Contains(s.delivered, on) || g.Discarded != 1 || g.From.After(published) || g.To.Before(published) {
		t.Errorf("the messages are %v, and the gap is %+v", s.delivered, g)
	}
}

// The own server gets the SUB only after a silence. Its routes then bring older messages to the spare line.
func TestSpareLineThatBeganFirstKeepsTheOrder(t *testing.T) {
	var delivered []Key
	set := NewSet(func(_ int, key *Key) { delivered = append(delivered, *key) })
	sub := set.Add(0, Kind{Lines: OnDoubt})
	sub.Sent(Own, epoch)
	var answers [2]liveness.Answers
	answers[Own].Add(epoch.Add(-time.Second), epoch.Add(-time.Second))
	compare := func(now time.Time) {
		set.Begin(Round{Scope: DoubtScope, HasSpare: true}, answers, now)
		set.Cover(now)
		set.Compare(now)
		set.Finish()
	}
	now := epoch.Add(time.Second)
	compare(now)
	sub.Confirm(Spare, now)

	now = now.Add(3 * time.Second)
	answers[Own].Add(epoch, now)
	sub.Receive(Own, off, 0, now)
	_, hold := sub.Receive(Spare, on, 0, now)
	*hold = on
	sub.Receive(Spare, off, 0, now)
	compare(now)
	gap := set.Promote(now)
	if len(delivered) > 0 || gap.Discarded != 1 {
		t.Errorf("the failover has delivered %v, and its gap is %+v", delivered, gap)
	}
}

// A route to the second server recovers just before the failover. It brings a message from before the second line began.
func TestBacklogOfARouteIsNotDelivered(t *testing.T) {
	const old, local Key = 3, 4
	for name, catchUp := range map[string]func(*script){
		"before the first copy": func(s *script) {
			s.onMain(on)
			s.onSecond(old, on)
		},
		"the second line is ahead": func(s *script) {
			s.onSecond(old, on)
			s.onMain(on)
		},
		"before a late copy": func(s *script) {
			s.onMain(local, on)
			s.onSecond(local)
			s.now = s.now.Add(Overlap)
			s.onSecond(old, on)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript()
			s.now = s.now.Add(time.Second)
			catchUp(s)
			s.onSecond(off)
			s.wait(50 * ms)
			s.SetDoubt(true, s.deliver)
			s.checkFailover(t, nil, []Key{off})
			if g := s.TakeGap(""); g.Discarded != 1 {
				t.Errorf("the gap is %+v, want one message", g)
			}
		})
	}
}

// The main line ends while the second one begins. The copy of a delivered message is still on its way.
func TestCopyInFlightAtAPromotion(t *testing.T) {
	for _, tt := range []struct {
		name        string
		delivered   []Key
		isConfirmed bool
		delay       time.Duration
		wantNew     bool
	}{
		{"before the PONG", []Key{1}, false, Overlap / 2, false},
		{"after the PONG", []Key{1}, true, Overlap / 2, false},
		{"too late for a copy", []Key{1}, false, Overlap, true},
		{"content that repeats", []Key{1, 1}, false, Overlap / 2, true},
	} {
		m := New[int](new(Memory))
		m.Expect()
		for _, key := range tt.delivered {
			m.FromMain(key, epoch)
		}
		now := epoch.Add(time.Millisecond)
		if tt.isConfirmed {
			m.Subscribed(now)
		}
		m.Promote(func(*int) {}, now)
		isNew := m.FromMain(1, now.Add(tt.delay))
		if isNew != tt.wantNew {
			t.Errorf("%s: delivered is %v", tt.name, isNew)
		}
		if !isNew && m.TakeGap("").To.IsZero() {
			t.Errorf("%s: no gap reports the guess", tt.name)
		}
	}
}

func TestHeldCopyBeforeThePong(t *testing.T) {
	m := New[int](new(Memory))
	m.Expect()
	m.FromMain(1, epoch)
	m.FromSecond(1, 100, epoch)
	m.Promote(func(*int) { t.Error("the copy was delivered") }, epoch)
}

// The copy of the client's own message may never come. It must not take the place of another publisher's.
func TestEchoIsNotInFlight(t *testing.T) {
	m := New[int](new(Memory))
	m.Expect()
	m.Published(1, true, epoch)
	m.Promote(func(*int) {}, epoch)
	if !m.FromMain(1, epoch) {
		t.Error("an equal message was dropped")
	}
}

// In each script, the route to the main server is cut, and then a new "on" is mistaken for a copy from the start.
func TestGuessAfterACutHasAGap(t *testing.T) {
	for name, run := range map[string]func(s *script){
		"in the same read as the last match": func(s *script) {
			s.onSecond(on)
			s.wait(time.Second)
			s.onMain(off)
			s.onSecond(off, on)
		},
		"together with a real copy from before the last match": func(s *script) {
			s.wait(200 * ms)
			s.onSecond(on)
			s.wait(50 * ms)
			s.onMain(off)
			s.onSecond(off)
			s.wait(50 * ms)
			s.onSecond(on)
		},
	} {
		s := &script{Merge: New[Key](new(Memory)), now: epoch}
		s.Expect()
		s.onMain(on)
		s.Subscribed(s.now)
		run(s)
		arrivedAt := s.now
		s.wait(copyWait)
		s.onSecond(300) // shows that the main line lacks messages
		s.wait(2 * copyWait)

		s.delivered = nil
		s.Promote(s.deliver, s.now)
		g := s.TakeGap("")
		isReported := !g.To.IsZero() && g.From.Before(arrivedAt)
		if !slices.Contains(s.delivered, on) && !isReported {
			t.Errorf("%s: the failover has delivered %v, with the gap %+v", name, s.delivered, g)
		}
	}
}

// Held messages are dropped key by key, so not in the order of their arrival.
func TestGapBeginsBeforeTheEarliestGuess(t *testing.T) {
	s := &script{Merge: New[Key](new(Memory)), now: epoch}
	s.Expect()
	s.onMain(on, 3)
	s.Subscribed(s.now)
	s.wait(200 * ms)
	s.onSecond(on) // a real copy
	s.wait(50 * ms)
	s.onMain(off) // then the route to the main server is cut
	s.onSecond(off)
	s.wait(50 * ms)
	s.onSecond(3)
	earliest := s.now
	s.now = s.now.Add(400 * ms)
	s.onSecond(on)
	s.wait(copyWait)
	s.onSecond(300)
	s.wait(2 * copyWait)

	s.Promote(s.deliver, s.now)
	if g := s.TakeGap(""); g.To.IsZero() || !g.From.Before(earliest) {
		t.Errorf("the gap %+v does not begin before %v", g, earliest)
	}
}
