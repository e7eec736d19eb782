package store

import (
	"math/rand/v2"
	"testing"
	"time"
)

// If the clock was wrong for some time, old messages still expire, and recent ones stay.
func TestExpireWithWrongClock(t *testing.T) {
	const (
		year  = 365 * 24 * time.Hour
		today = 57 * year // since 1970
		limit = time.Hour
	)
	type check struct {
		at        time.Duration // wall clock
		later     time.Duration // since the last check, by the monotonic clock
		left      uint64
		nextAfter time.Duration // from at
	}
	for _, tc := range []struct {
		name   string
		stored []time.Duration
		checks []check
	}{
		{"right", []time.Duration{today, today + time.Minute}, []check{
			{today + limit - 1, 0, 2, 1},
			{today + limit, 0, 1, time.Minute},
		}},
		{"ahead, then corrected", []time.Duration{today + year, today + year + time.Minute, today, today + time.Minute}, []check{
			{today + limit - 1, 0, 4, 1},
			{today + limit, 0, 1, time.Minute},
		}},
		{"ahead twice", []time.Duration{today + year, today, today + 2*year, today + time.Minute}, []check{
			{today + limit, 0, 2, time.Minute},
			{today + limit + time.Minute, 0, 0, 0},
		}},
		{"ahead, and nothing was stored since", []time.Duration{today + year, today + year}, []check{
			{today, 0, 2, limit},
			{today + limit/2, limit / 2, 2, limit / 2},
			{today + limit, limit / 2, 0, 0},
		}},
		{"behind after a start, then corrected", []time.Duration{today}, []check{
			{time.Second, 0, 1, limit},
			{today + time.Minute, time.Minute, 1, limit - time.Minute},
			{today + limit, limit, 0, 0},
		}},
		{"behind while messages were stored", []time.Duration{today, 0, today + time.Minute}, []check{
			{time.Second, 0, 3, limit},
			{today - time.Minute, 0, 3, limit},
			{today + time.Minute, 0, 3, limit - time.Minute},
			{today + limit, 0, 2, time.Minute}, // the second one may be as young as the third
			{today + limit + time.Minute, 0, 0, 0},
		}},
		{"behind, and nothing was stored since", []time.Duration{today, time.Second}, []check{
			{time.Minute, time.Minute, 2, limit},
			{today + 2*limit, 0, 1, limit},
			{today + 3*limit - 1, limit - 1, 1, 1},
			{today + 3*limit, 1, 0, 0},
		}},
		{"never set", []time.Duration{time.Second, time.Minute}, []check{
			{limit + time.Second, 0, 1, time.Minute - time.Second},
			{limit + time.Minute, 0, 0, 0},
		}},
	} {
		for _, reopened := range []bool{false, true} {
			cfg := small(newDisk(rand.New(rand.NewPCG(1, 11))))
			cfg.JournalSize = 1 // each commit saves the stream's state
			s := mustOpen(t, cfg)
			st := s.Create("A", Limits{Age: limit}, nil)
			for _, at := range tc.stored {
				st.Append(int64(at), []byte("a"), nil, nil)
				mustCommit(t, s)
			}
			if reopened {
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				s = mustOpen(t, cfg)
				st = s.Streams()["A"]
			}
			monotonic := int64(year)
			for i, c := range tc.checks {
				monotonic += int64(c.later)
				want := int64(0)
				if c.nextAfter > 0 {
					want = int64(c.at + c.nextAfter)
				}
				if next := st.Expire(int64(c.at), monotonic, st.budget(Millisecond)); next != want || st.State().Messages != c.left {
					t.Errorf("%s, opened again %v, check %d: %d messages are left, the next expires in %v; want %d, %v", tc.name, reopened, i,
						st.State().Messages, time.Duration(next-int64(c.at)), c.left, c.nextAfter)
				}
			}
		}
	}
}

// If the clock is set back again and again, the memory for it stays limited.
func TestClockSetBackOften(t *testing.T) {
	s := mustOpen(t, small(newDisk(rand.New(rand.NewPCG(1, 12)))))
	st := s.Create("A", Limits{}, nil)
	for i := range int64(3 * maxSetBacks) {
		st.Append(i%2, []byte("a"), nil, nil)
	}
	if n := len(st.clock.setBacks); n != maxSetBacks {
		t.Errorf("%d sequences are remembered, want %d", n, maxSetBacks)
	}
	if at := st.SeqAt(2); at != 3*maxSetBacks+1 {
		t.Errorf("the sequence for a time after all messages is %d", at)
	}
}
