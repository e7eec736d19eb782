package merge

import (
	"slices"
	"testing"
	"time"

	"vigil/internal/failover/liveness"
)

// These tests have cases that the model reaches too seldom.

const on, off Key = 1, 2

// script drives a merge step by step. Both lines answer every PING at once.
type script struct {
	*Merge[Key]
	now       time.Time
	delivered []Key
}

func newScript() *script {
	s := &script{Merge: New[Key](new(Memory)), now: epoch}
	s.Expect()
	s.Subscribed(s.now)
	return s
}

func (s *script) deliver(key *Key) { s.delivered = append(s.delivered, *key) }

func (s *script) onMain(keys ...Key) {
	for _, key := range keys {
		if s.FromMain(key, s.now) {
			s.deliver(&key)
		}
	}
}

func (s *script) onSecond(keys ...Key) {
	for _, key := range keys {
		deliver, hold := s.FromSecond(key, 0, s.now)
		if deliver {
			s.deliver(&key)
		} else if hold != nil {
			*hold = key
		}
	}
}

func (s *script) wait(d time.Duration) {
	for range d / (50 * ms) {
		s.now = s.now.Add(50 * ms)
		s.Compare(liveness.Answers{Sent: s.now}, liveness.Answers{Sent: s.now})
	}
}

// flowOn passes 200 equal messages to both lines, in 10 s.
func (s *script) flowOn() {
	for range 200 {
		s.onMain(on)
		s.onSecond(on)
		s.wait(50 * ms)
	}
}

// checkFailover checks which messages a failover delivers, if the second line still brings the messages late.
func (s *script) checkFailover(t *testing.T, late, want []Key) {
	t.Helper()
	s.delivered = nil
	s.Promote(s.deliver, s.now)
	s.onMain(late...)
	if !slices.Equal(s.delivered, want) {
		t.Errorf("the failover has delivered %v, want %v", s.delivered, want)
	}
}

func TestEqualHeldMessagesKeepTheirOrder(t *testing.T) {
	s := newScript()
	s.wait(time.Second)
	s.onSecond(on, off, on)
	s.onMain(on)
	s.checkFailover(t, nil, []Key{off, on})
}

func TestRightCountStaysWhileEqualMessagesFlow(t *testing.T) {
	s := newScript()
	s.wait(time.Second)
	s.onMain(on) // from now on, the second line is always one message behind
	s.flowOn()
	s.checkFailover(t, []Key{on}, nil)
}

func TestWrongCountGoesWhileEqualMessagesFlow(t *testing.T) {
	s := newScript()
	s.onMain(on) // the second line never had this one
	s.flowOn()
	s.checkFailover(t, []Key{on}, []Key{on})
}

func TestEarlyMessageThatArrivesInStepIsDiscarded(t *testing.T) {
	s := newScript()
	s.wait(Overlap + 100*ms)
	s.onSecond(on)
	s.wait(copyWait)
	if got := s.Standing(); !got.InStep || got.MainBehind || !got.OldestHeld.IsZero() {
		t.Errorf("got %+v", got)
	}
}

func TestDoubtDoesNotOpenWhileALineIsBehind(t *testing.T) {
	for _, isMainBehind := range []bool{true, false} {
		s := newAgreed()
		if isMainBehind {
			s.onSecond(on)
		} else {
			s.onMain(on)
		}
		s.wait(2 * copyWait)
		s.SetDoubt(true, s.deliver)
		isOpen := s.phase == open
		if got := s.Standing(); isOpen || got.MainBehind != isMainBehind || got.SecondBehind == isMainBehind {
			t.Errorf("open: %t, %+v", isOpen, got)
		}
	}
}

// The second server lags. It brings a message from before its start just before the lines get in step.
func TestLateCopyFromTheStart(t *testing.T) {
	for _, isOwn := range []bool{false, true} {
		s := &script{Merge: New[Key](new(Memory)), now: epoch}
		s.Expect()
		if isOwn {
			s.Published(on, true, s.now)
		} else {
			s.onMain(on)
		}
		s.Subscribed(s.now)
		s.wait(200 * ms)
		s.onSecond(on)
		s.wait(50 * ms)
		if !s.Standing().InStep {
			t.Fatal("the lines are not in step")
		}
		s.checkFailover(t, []Key{off}, []Key{off})
	}
}

// A slow program delays the reader of the second line. A copy from the start arrives after the PING that brings the lines
// in step.
func TestCopyFromTheStartAfterThePing(t *testing.T) {
	s := &script{Merge: New[Key](new(Memory)), now: epoch}
	s.Expect()
	s.onMain(on)
	s.Subscribed(s.now)
	pinged := liveness.Answers{Sent: s.now.Add(Overlap)}
	s.now = s.now.Add(time.Second)
	s.onSecond(on)
	if !s.Compare(pinged, pinged).InStep {
		t.Fatal("the lines are not in step")
	}
	s.checkFailover(t, nil, nil)
}

// flow passes a new message to the chosen lines every 50 ms.
func (s *script) flow(d time.Duration, lines ...func(...Key)) {
	for range d / (50 * ms) {
		for _, bring := range lines {
			bring(Key(s.now.UnixNano()) + Key(len(lines)))
		}
		s.wait(50 * ms)
	}
}

// newAgreed returns a script whose lines have agreed.
func newAgreed() *script {
	s := newScript()
	s.flow(3*time.Second, s.onMain, s.onSecond)
	return s
}

func TestPassedMessageIsDiscarded(t *testing.T) {
	for _, untilFailover := range []time.Duration{300 * ms, time.Second, time.Minute} {
		s := newAgreed()
		published := s.now
		s.onSecond(on, off)
		s.onMain(off)
		s.wait(untilFailover)
		s.SetDoubt(true, s.deliver)
		s.Promote(s.deliver, s.now)
		if g := s.TakeGap(""); slices.Contains(s.delivered, on) || g.Discarded != 1 || g.From.After(published) || g.To.Before(published) {
			t.Errorf("failover after %v: the last message is %v, the gap %+v", untilFailover, s.delivered[len(s.delivered)-1], g)
		}
	}
}

func TestLeaveNeedsProof(t *testing.T) {
	for _, c := range []struct {
		name     string
		before   func(*script)
		flow     time.Duration
		mayLeave bool
	}{
		{"one flow", func(s *script) { s.flow(time.Second, s.onMain, s.onSecond) }, 11 * time.Second, true},
		{"too short", func(s *script) { s.flow(time.Second, s.onMain, s.onSecond) }, 9 * time.Second, false},
		{"no common message", func(*script) {}, 11 * time.Second, false},
		{"the second line has lacked a message, long ago", func(s *script) {
			s.flow(time.Second, s.onMain, s.onSecond)
			s.onMain(on)
			s.flow(2*routeLife, s.onMain, s.onSecond)
		}, 11 * time.Second, false},
	} {
		s := newScript()
		s.wait(time.Second)
		c.before(s)
		s.flow(c.flow, s.onSecond)
		s.wait(5 * time.Second)
		if got := s.Standing(); got.MayLeave != c.mayLeave || !got.MainBehind {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
}

func TestSilentSecondLineIsNotInStep(t *testing.T) {
	s := newScript()
	s.flow(5*time.Second, s.onMain)
	s.wait(time.Minute)
	if got := s.Standing(); got.InStep || !got.SecondBehind {
		t.Errorf("got %+v", got)
	}
}

// The second line delivers in a doubt, and the copy waits in a stalled route to the main server.
func TestLateCopyOnTheMainLine(t *testing.T) {
	s := newAgreed()
	s.delivered = nil
	s.onSecond(on)
	s.SetDoubt(true, s.deliver)
	s.wait(time.Minute)
	s.SetDoubt(false, s.deliver)
	s.onMain(on)
	if g := s.TakeGap(""); len(s.delivered) != 1 || g.To.IsZero() {
		t.Errorf("delivered %v, and the guess has the gap %+v", s.delivered, g)
	}
}

// After a pause, the main server has lost its routes. It answers, and continues with a later message.
func TestOrderAfterLostRoutes(t *testing.T) {
	s := newAgreed()
	s.delivered = nil
	s.SetDoubt(true, s.deliver)
	s.onSecond(299)
	s.now = s.now.Add(4 * time.Second)
	s.Compare(liveness.Answers{Sent: s.now, PromptSince: s.now}, liveness.Answers{Sent: s.now})
	s.SetDoubt(false, s.deliver)
	s.onSecond(300)
	s.onMain(302)
	s.onSecond(301, 302)
	s.wait(3 * time.Second)
	if g := s.TakeGap(""); !slices.Equal(s.delivered, []Key{299, 300, 302}) || g.Discarded != 1 {
		t.Errorf("delivered %v, with the gap %+v", s.delivered, g)
	}
}

func TestEqualMessagesInAStalledRoute(t *testing.T) {
	for _, isToMain := range []bool{true, false} {
		s := newScript()
		s.flowOn()
		ahead, stalled := s.onMain, s.onSecond
		if isToMain {
			ahead, stalled = stalled, ahead
		}
		for range 100 {
			ahead(on)
			s.wait(50 * ms)
		}
		stalled(slices.Repeat([]Key{on}, 100)...)
		s.wait(200 * ms)
		s.checkFailover(t, []Key{on, on}, []Key{on, on})
		if s.TakeGap("").To.IsZero() {
			t.Error("the count is a guess, but there is no gap")
		}
	}
}

func TestDoubtDeliversNoForeignMessage(t *testing.T) {
	quiet, differing := newScript(), newAgreed()
	quiet.wait(time.Minute)
	differing.onSecond(off)
	differing.flow(3*time.Second, differing.onMain, differing.onSecond)
	for _, s := range []*script{quiet, differing} {
		s.onSecond(on)
		s.SetDoubt(true, s.deliver)
		if slices.Contains(s.delivered, on) {
			t.Errorf("delivered with %+v", s.Standing())
		}
	}
}

// In each script, the last "on" may be a copy, or older than the subscription.
func TestNoMessageIsDroppedWithoutAGap(t *testing.T) {
	for name, run := range map[string]func(s *script){
		"the old server has not passed an equal one on": func(s *script) {
			s.wait(time.Second)
			s.onMain(on)
			s.Promote(s.deliver, s.now)
			s.wait(time.Second)
			s.onMain(on)
		},
		"an equal one came at the start": func(s *script) {
			s.onMain(on)
			s.onSecond(on)
			s.wait(time.Minute)
			s.onSecond(on)
		},
		"the protection has just begun": func(s *script) {
			s.flow(350*ms, s.onMain, s.onSecond)
			s.onSecond(on)
		},
	} {
		s := newScript()
		run(s)
		s.wait(3 * time.Second)
		if s.TakeGap("").To.IsZero() {
			t.Errorf("%s: there is no gap", name)
		}
	}
}

// The main server has lost two messages in a pause. A minute later, one of them is published again.
func TestSecondLineShowsThatAMessageIsNew(t *testing.T) {
	s := newAgreed()
	s.delivered = nil
	s.SetDoubt(true, s.deliver)
	s.onSecond(on, off)
	s.wait(time.Minute)
	s.SetDoubt(false, s.deliver)
	s.onMain(on)
	s.onSecond(on)
	if !slices.Equal(s.delivered, []Key{on, off, on}) {
		t.Errorf("delivered %v", s.delivered)
	}
}

// Many sensors repeat their values every second. The second line has missed some at its start.
func TestManyRepeatedValues(t *testing.T) {
	s := newScript()
	var all []Key
	for i := range 200 {
		all = append(all, Key(1000+i))
	}
	for skipped := 10; s.now.Sub(epoch) < time.Minute; skipped = 0 {
		s.onMain(all...)
		s.onSecond(all[skipped:]...)
		s.wait(time.Second)
	}
	s.checkFailover(t, all, all)
}

func TestRouteIsBackBeforeTheMove(t *testing.T) {
	s := newAgreed()
	s.flow(MaxBehind, s.onSecond)
	s.onSecond(on, off)
	s.onMain(off)
	s.wait(time.Second)
	s.checkFailover(t, nil, nil)
}

func TestSecondLineThatIsCutOffIsNotComplete(t *testing.T) {
	equal, noEcho := newScript(), newAgreed()
	equal.flowOn()
	equal.flow(5*time.Second, func(...Key) { equal.onMain(on) })
	noEcho.flow(time.Second, noEcho.onMain, func(keys ...Key) { noEcho.Published(^keys[0], true, noEcho.now) })
	if a, b := equal.Standing(), noEcho.Standing(); !a.SecondBehind || b.IsComplete() {
		t.Errorf("with equal messages %+v, with NoEcho %+v", a, b)
	}
}

// A message of a publisher at the old server has waited in its routes. It arrives on both new lines.
func TestLateCopyOnBothLines(t *testing.T) {
	s := newAgreed()
	s.delivered = nil
	s.onMain(on)
	s.wait(50 * ms)
	s.Promote(s.deliver, s.now)
	s.Expect()
	s.Subscribed(s.now)
	s.wait(3 * time.Second)
	s.onMain(on)
	s.onSecond(on)
	s.flow(3*time.Second, s.onMain, s.onSecond)
	if slices.Contains(s.delivered[1:], on) {
		t.Error("the message was delivered twice")
	}
}

// The route of one publisher is cut. Its message repeats, but less often than the merge forgets a lack.
func TestRareEqualMessageShowsThatTheSecondLineIsBehind(t *testing.T) {
	s := newAgreed()
	s.onMain(on)
	s.onSecond(on)
	for range 3 {
		s.flow(2*time.Second, s.onMain, s.onSecond)
		s.onMain(on)
		s.flow(3*time.Second, s.onMain, s.onSecond)
		if got := s.Standing(); !got.SecondBehind {
			t.Fatalf("got %+v", got)
		}
	}
}

// A route to the main server fails at the start. The second message is only equal to an earlier one.
func TestCopyDoesNotHideAnOlderHeldMessage(t *testing.T) {
	s := &script{Merge: New[Key](new(Memory)), now: epoch}
	s.Expect()
	s.onMain(on)
	s.Subscribed(s.now)
	s.wait(300 * ms)
	s.onSecond(off)
	s.wait(300 * ms)
	s.onSecond(on)
	s.wait(3 * time.Second)
	if got := s.Standing(); !got.MainBehind {
		t.Errorf("got %+v", got)
	}
}

func TestEqualEchoesFromTheStartAreDropped(t *testing.T) {
	s := &script{Merge: New[Key](new(Memory)), now: epoch}
	s.Expect()
	s.Published(on, true, s.now)
	s.Published(on, true, s.now)
	s.Subscribed(s.now)
	s.onSecond(on, on)
	s.checkFailover(t, nil, nil)
}

func TestLateEchoDoesNotReplaceAMissingCopy(t *testing.T) {
	s := newAgreed()
	s.Published(on, true, s.now)
	s.onMain(off)
	s.wait(3 * time.Second)
	s.onSecond(on)
	s.wait(500 * ms)
	if got := s.Standing(); !got.SecondBehind || !got.MustStay {
		t.Errorf("got %+v", got)
	}
}

// One route to the second server stalls, and another one is cut.
func TestLateEqualCopiesDoNotHideAMissingOne(t *testing.T) {
	s := newAgreed()
	s.onMain(on)
	s.onSecond(on)
	s.onMain(on)
	s.wait(200 * ms)
	s.onMain(on)
	s.wait(100 * ms)
	s.onMain(off)
	s.wait(2200 * ms)
	s.onSecond(on, on)
	s.wait(time.Second)
	if got := s.Standing(); !got.SecondBehind {
		t.Errorf("got %+v", got)
	}
}

// The second line never had "on" from the start, and has missed "off". A doubt takes a new "on" for the late copy.
func TestGuessInADoubtDoesNotHideAMissingCopy(t *testing.T) {
	s := newScript()
	s.onMain(on)
	s.flow(3*time.Second, s.onMain, s.onSecond)
	s.onMain(off)
	s.flow(8*time.Second, s.onMain, s.onSecond)
	s.SetDoubt(true, s.deliver)
	s.onSecond(on)
	s.onMain(on)
	s.SetDoubt(false, s.deliver)
	s.wait(3 * time.Second)
	if got := s.Standing(); !got.MustStay {
		t.Errorf("got %+v", got)
	}
}
