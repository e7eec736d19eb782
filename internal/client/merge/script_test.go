package merge

import (
	"slices"
	"testing"
	"time"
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
		s.Compare(Answers{Sent: s.now}, Answers{Sent: s.now})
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
		s := newScript()
		s.wait(time.Second)
		if isMainBehind {
			s.onSecond(on)
		} else {
			s.onMain(on)
		}
		s.wait(2 * copyWait)
		isOpen := s.SetDoubt(true, s.deliver)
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
	pinged := Answers{Sent: s.now.Add(Overlap)}
	s.now = s.now.Add(time.Second)
	s.onSecond(on)
	if !s.Compare(pinged, pinged).InStep {
		t.Fatal("the lines are not in step")
	}
	s.checkFailover(t, nil, nil)
}
