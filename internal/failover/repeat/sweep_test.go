package repeat

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"vigil/internal/base/moment"
	"vigil/internal/testenv"
)

var seeds = flag.Uint64("seeds", 60, "the number of settings in each sweep")

// setting is a load on a service of limited speed, which is away at first.
type setting struct {
	seed     uint64
	calls    int
	members  int
	gap      time.Duration // between two calls
	work     time.Duration // the longest time for one request
	isUneven bool          // a request needs between half of work and all of it
	outage   time.Duration
	isPaused bool // requests are queued during the outage. Otherwise they are refused
}

func newSetting(seed uint64) setting {
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(values ...int) int { return values[random.IntN(len(values))] }
	s := setting{
		seed:     seed,
		calls:    pick(5, 20, 100, 300),
		members:  pick(1, 1, 2, 3, 5),
		work:     time.Duration(pick(5, 30, 100, 140, 200, 240, 550, 900)) * time.Millisecond,
		isUneven: random.IntN(3) == 0,
		outage:   time.Duration(300+random.IntN(12000)) * time.Millisecond,
	}
	percentOfCapacity := pick(50, 90, 97, 100, 100, 105, 1e6)
	s.gap = s.work * 100 / time.Duration(s.members*percentOfCapacity)
	s.gap += time.Nanosecond // no two requests arrive at the same time, so their order is fixed

	// The backlog must fit into about 15 s.
	if excess := s.work/time.Duration(s.members) - s.gap; excess > 0 {
		s.calls = min(s.calls, int((15*time.Second-s.outage)/excess))
	}
	return s
}

// tally is the result of one run of a setting.
type tally struct {
	took       []time.Duration // for each call
	failed     int
	copies     int // further executions of calls
	lateCopies int // the copies that were sent when the service's first answer was due, or later
}

// way turns an attempt into a call.
type way func(func(context.Context) error) func(context.Context) error

// play runs the setting. A call's member and work depend only on the seed, so they are the same for each way.
func (s setting) play(timeout time.Duration, wrap way) tally {
	var mu sync.Mutex
	var wg sync.WaitGroup
	result := tally{took: make([]time.Duration, s.calls)}
	backAt := time.Now().Add(s.outage)
	freeAt := slices.Repeat([]time.Time{backAt}, s.members)
	for n := range s.calls {
		random := rand.New(rand.NewPCG(s.seed, uint64(n+1)))
		isCopy := false
		enqueue := func() time.Time {
			mu.Lock()
			defer mu.Unlock()
			if isCopy {
				result.copies++
			}
			if isCopy && time.Since(backAt) >= s.work { // an answer pays for copies at the same instant
				result.lateCopies++
			}
			isCopy = true
			work := s.work
			if s.isUneven {
				work -= time.Duration(random.Int64N(int64(work / 2)))
			}
			member := random.IntN(s.members)
			freeAt[member] = moment.Max(freeAt[member], time.Now()).Add(work)
			return freeAt[member]
		}
		call := wrap(func(ctx context.Context) error {
			if !s.isPaused && time.Now().Before(backAt) {
				return errAway
			}
			return after(time.Until(enqueue()), nil)(ctx)
		})
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			start := time.Now()
			err := call(ctx)
			mu.Lock()
			defer mu.Unlock()
			result.took[n] = time.Since(start)
			if err != nil {
				result.failed++
			}
		})
		time.Sleep(s.gap)
	}
	wg.Wait()
	return result
}

func (c *fakeConn) way(f func(context.Context) error) func(context.Context) error {
	return c.repeated(wait, f)
}

// The deadline is the shortest that the loop meets. Each call ends at the same time as in the loop.
func TestSweepOfOutages(t *testing.T) {
	testenv.NeedAll(t)
	for seed := range *seeds {
		run(t, fmt.Sprint(seed), func(t *testing.T, c *fakeConn) {
			s := newSetting(seed)
			loop := s.play(time.Hour, looped)
			got := s.play(slices.Max(loop.took)+time.Millisecond, c.way)
			if got.failed > 0 || got.copies > 0 || !slices.Equal(got.took, loop.took) {
				t.Errorf("%+v: %d calls failed, %d copies, times %v, want %v", s, got.failed, got.copies, got.took, loop.took)
			}
		})
	}
}

// A pause costs only the copies that the manual names.
func TestSweepOfPauses(t *testing.T) {
	testenv.NeedAll(t)
	for seed := range *seeds {
		s := newSetting(seed)
		s.isPaused = true
		if s.work > wait {
			continue
		}
		run(t, fmt.Sprint(seed), func(t *testing.T, c *fakeConn) {
			lastCall := time.Duration(s.calls-1) * s.gap
			withoutCalls := max(0, s.outage+s.work-lastCall)
			limit := poolSize + int(withoutCalls/trialInterval)
			got := s.play(time.Hour, c.way)
			if inPause := got.copies - got.lateCopies; inPause > limit {
				t.Errorf("%+v: %d copies in the pause, want at most %d", s, inPause, limit)
			}
			if got.lateCopies > poolSize { // the work on a copy brings no answer, and can look like another pause
				t.Errorf("%+v: %d copies after the pause", s, got.lateCopies)
			}
		})
	}
}

// With a copy of every call, this service would never catch up.
func TestPauseBeyondTheDeadline(t *testing.T) {
	testenv.NeedAll(t)
	run(t, "at 60 % of capacity", func(t *testing.T, c *fakeConn) {
		const timeout = 15 * time.Second
		s := setting{calls: 500, members: 1, isPaused: true}
		s.gap = 100 * time.Millisecond
		s.work = 60 * time.Millisecond
		s.outage = 25 * time.Second
		got := s.play(timeout, c.way)
		limit := poolSize + int(timeout/10/s.gap) + 1
		if got.copies > limit || got.took[s.calls-1] >= timeout {
			t.Errorf("%d copies, want at most %d; the last call took %v", got.copies, limit, got.took[s.calls-1])
		}
	})
}

// The service also works on the calls that have timed out, so no answers arrive for a while.
func TestBacklogBeyondTheDeadline(t *testing.T) {
	run(t, "at capacity", func(t *testing.T, c *fakeConn) {
		const timeout = 14999 * time.Millisecond
		s := setting{calls: 300, members: 1}
		s.work = 200 * time.Millisecond
		s.gap = s.work + time.Nanosecond
		s.outage = 13900 * time.Millisecond
		loop := s.play(timeout, looped)
		got := s.play(timeout, c.way)
		if loop.failed == 0 || got.failed > loop.failed {
			t.Errorf("%d calls failed, and %d in the loop", got.failed, loop.failed)
		}
	})
}

// The work on copies brings no answers. If that caused further copies, these services would never catch up.
func TestCopiesCauseNoCopies(t *testing.T) {
	testenv.NeedAll(t)
	const timeout = 15*time.Second - time.Microsecond // no retry of the loop falls on a deadline
	for name, tc := range map[string]struct {
		seed     uint64
		isPaused bool
		longer   time.Duration // is added to the outage
	}{
		"a short pause of a slow service": {721, true, 0},
		"a long pause above capacity":     {152, true, 0},
		"a pause that leaves little time": {308, true, 0},
		"an outage that fails some calls": {83, false, 8 * time.Second},
		"an outage beyond the deadline":   {658, false, 8 * time.Second},
	} {
		run(t, name, func(t *testing.T, c *fakeConn) {
			s := newSetting(tc.seed)
			s.isPaused = tc.isPaused
			s.outage += tc.longer
			loop := s.play(timeout, looped)
			got := s.play(timeout, c.way)
			for n := range s.calls {
				if loop.took[n] < timeout && got.took[n] >= timeout {
					t.Fatalf("%+v: call %d fails only with Do, which has made %d copies", s, n, got.copies)
				}
			}
		})
	}
}
