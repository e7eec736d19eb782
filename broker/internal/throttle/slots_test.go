package throttle

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// After failed work, the slot stays unused for a while. Successful work has no such
// effect.
func TestSlotsAfterFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewSlots(1, OldestFirst)
		ended := time.Now()
		for _, step := range []struct {
			works  time.Duration
			fails  bool
			begins time.Duration // after the end of the previous step
			away   time.Duration // time of waiting for the client, when others can use the slot
		}{
			{10 * time.Millisecond, false, 0, 0},
			{10 * time.Millisecond, true, 0, 0},
			{10 * time.Millisecond, false, 40 * time.Millisecond, 0},
			{10 * time.Millisecond, true, 0, 3 * time.Second},
			{5 * time.Millisecond, false, 40 * time.Millisecond, 0},
			{10 * time.Second, true, 0, 0},
			{time.Millisecond, false, maxFailDelay, 0},
			{time.Millisecond, false, 0, 0},
		} {
			s := Slot{slots: l, deadline: time.Now().Add(time.Minute)}
			if err := s.Resume(); err != nil {
				t.Fatal(err)
			}
			if waited := time.Since(ended); waited != step.begins {
				t.Errorf("%+v: got the slot after %v", step, waited)
			}
			time.Sleep(step.works)
			if step.away > 0 {
				s.Pause()
				time.Sleep(step.away)
				if err := s.Resume(); err != nil {
					t.Fatal(err)
				}
			}
			s.End(step.fails)
			ended = time.Now()
		}
		synctest.Wait()
	})
}

// A client that gets no slot before its deadline does not delay others.
func TestSlotsTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewSlots(1, OldestFirst)
		holder := Slot{slots: l, deadline: time.Now().Add(time.Minute)}
		if err := holder.Resume(); err != nil {
			t.Fatal(err)
		}
		late := Slot{slots: l, deadline: time.Now().Add(time.Second)}
		if late.Resume() == nil {
			t.Error("two clients have the only slot")
		}
		late.End(true)
		holder.End(false)
		if !l.resume.IsZero() || l.free != 1 {
			t.Errorf("the slot stays unused until %v, free are %d", l.resume, l.free)
		}
	})
}

// Preferred clients come first, and are not delayed by failures of others.
func TestSlotsPrefers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewSlots(1, OldestFirst)
		var got []string
		for _, c := range []struct {
			name      string
			preferred bool
		}{{"holder", false}, {"other 1", false}, {"other 2", false}, {"preferred 1", true}, {"preferred 2", true}} {
			l.Enter(c.preferred, func() { got = append(got, c.name) })
		}
		l.failed(time.Millisecond)
		for range 3 {
			l.release()
		}
		want := []string{"holder", "preferred 1", "preferred 2"}
		if !slices.Equal(got, want) {
			t.Errorf("after a failure these got their slots: %q, want %q", got, want)
		}
		if n := l.Waiting(); n != 2 { // its lock also orders the read of got before the timer's writes
			t.Errorf("%d clients wait, want 2", n)
		}
		time.Sleep(failCost * time.Millisecond)
		synctest.Wait()
		l.release()
		if want := append(want, "other 1", "other 2"); !slices.Equal(got, want) {
			t.Errorf("got their slots in the order %q, want %q", got, want)
		}
	})
}

// If more clients wait than can be served, the newest one still has time for its
// handshake.
func TestSlotsNewestFirst(t *testing.T) {
	l := NewSlots(1, NewestFirst)
	var order []int
	for i := range 4 { // the first one gets the slot at once
		l.Enter(false, func() { order = append(order, i) })
	}
	for range 3 {
		l.release()
	}
	if want := []int{0, 3, 2, 1}; !slices.Equal(order, want) {
		t.Errorf("order %v, want %v", order, want)
	}
}
