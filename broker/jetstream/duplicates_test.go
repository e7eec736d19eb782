package jetstream

import (
	"testing"
	"time"

	"vigil/broker/internal/store"
)

// The wall clock was ahead, was then set back, and the broker restarted. Each message ID is still
// forgotten after its own window, not after that of an earlier message.
func TestMessageIDsAfterClockWasSetBack(t *testing.T) {
	const (
		hour   = int64(time.Hour)
		second = int64(time.Second)
	)
	fs := store.Memory()
	open := func() (*store.Store, *store.Stream) {
		s, err := store.Open(store.Config{FS: fs})
		if err != nil {
			t.Fatal(err)
		}
		if st := s.Streams()["S"]; st != nil {
			return s, st
		}
		return s, s.Create("S", store.Limits{}, nil)
	}
	s, st := open()
	d := newDuplicates(st, false, 0, 0)
	d.add("ahead", 1, 0, 10*hour, false)
	d.add("repeated", 2, 0, 10*hour, false)
	d.add("repeated", 3, 0, hour, false) // again, after its window
	d.add("last", 4, 0, hour+second, false)
	for restart := range 2 {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s, st = open()
		d = newDuplicates(st, false, hour+10*second, 0)
		if id := d.idOf(4); id != "last" {
			t.Errorf("restart %d: the last ID is %q", restart, id)
		}
		st.AddChange(d.stored, d.state(), false) // in the order of a saved state
	}
	for _, step := range []struct {
		before int64
		ids    int
	}{{hour, 3}, {hour + 1, 2}, {hour + second + 1, 1}, {hour + 10*second, 1}, {hour + 10*second + 1, 0}} {
		if d.forget(step.before, new(store.Meter)); len(d.numbers) != step.ids {
			t.Errorf("without IDs from before %v: %v, want %d", time.Duration(step.before), d.numbers, step.ids)
		}
	}
	if d.idBytes != 0 {
		t.Errorf("%d bytes are counted for no IDs", d.idBytes)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
