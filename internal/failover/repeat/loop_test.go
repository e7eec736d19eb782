package repeat

import (
	"context"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/base/moment"
	"vigil/internal/testenv"
)

// service has members that each handle one request at a time, even if its caller no longer waits.
type service struct {
	work     time.Duration
	backAt   time.Time
	isPaused bool // before backAt, requests are queued. Otherwise they fail

	mu     sync.Mutex
	random *rand.Rand
	freeAt []time.Time // for each member
}

func (s *service) request(ctx context.Context) error {
	if !s.isPaused && time.Now().Before(s.backAt) {
		return errAway
	}
	s.mu.Lock()
	member := s.random.IntN(len(s.freeAt))
	done := moment.Max(moment.Max(s.freeAt[member], s.backAt), time.Now()).Add(s.work)
	s.freeAt[member] = done
	s.mu.Unlock()
	return after(time.Until(done), nil)(ctx)
}

// load starts n calls, one every gap, and returns how many have failed.
func load(n int, gap time.Duration, call func(context.Context) error) int64 {
	var wg sync.WaitGroup
	var failed atomic.Int64
	for range n {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
			defer cancel()
			if call(ctx) != nil {
				failed.Add(1)
			}
		})
		time.Sleep(gap)
	}
	wg.Wait()
	return failed.Load()
}

func (c *fakeConn) repeated(wait time.Duration, f func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := Do(ctx, &c.Repeater, c, wait, func(ctx context.Context) (int, error) { return 0, f(ctx) })
		return err
	}
}

func looped(f func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		for {
			err := f(ctx)
			if err == nil || ctx.Err() != nil {
				return err
			}
			if err := after(time.Second, nil)(ctx); err != nil {
				return err
			}
		}
	}
}

// A service of limited speed returns. Do gets all calls through, as a plain loop does, and about as soon.
func TestBesideAPlainLoop(t *testing.T) {
	testenv.NeedAll(t)
	const ms, s = time.Millisecond, time.Second
	for _, tc := range []struct {
		calls, members          int
		gap, work, outage, wait time.Duration
		isPaused                bool
	}{
		{2000, 1, 0, 0, 3 * s, wait, false},
		{300, 1, 0, 39 * ms, 2900 * ms, wait, false},
		{20, 1, 0, 550 * ms, 2900 * ms, wait, false},
		{600, 3, 0, 40 * ms, 2900 * ms, wait, false},
		{1, 1, 0, 900 * ms, 13900 * ms, wait, false},
		{1, 1, 0, ms, 13900 * ms, 5 * s, false},
		{1000, 1, 32 * ms, 30 * ms, 7 * s, wait, false},
		{200, 1, 220 * ms, 200 * ms, 7 * s, wait, false},
		{2000, 3, 12 * ms, 30 * ms, 8 * s, wait, false},
		{300, 1, 0, 39 * ms, 3 * s, wait, true},
		{1000, 1, 32 * ms, 30 * ms, 10 * s, wait, true},
		{200, 1, 220 * ms, 200 * ms, 4 * s, wait, true},
	} {
		run(t, fmt.Sprint(tc), func(t *testing.T, c *fakeConn) {
			newService := func() *service {
				return &service{work: tc.work, backAt: time.Now().Add(tc.outage), isPaused: tc.isPaused,
					random: rand.New(rand.NewPCG(1, 2)), freeAt: make([]time.Time, tc.members)}
			}
			if failed := load(tc.calls, tc.gap, looped(newService().request)); failed > 0 {
				t.Fatalf("the loop fails %d calls", failed)
			}
			loopTook := c.age()
			failed := load(tc.calls, tc.gap, c.repeated(tc.wait, newService().request))
			took := c.age() - loopTook
			limit := loopTook + s
			if tc.isPaused { // the service also handles the repeats of its pause
				limit += time.Duration(poolSize+tc.outage/trialInterval) * tc.work
			}
			if failed > 0 || took > limit {
				t.Errorf("%d calls failed, and the last one ended after %v; the loop needs %v", failed, took, loopTook)
			}
		})
	}
}

// A dead member of a queue group gets half of the requests.
func TestLostRequests(t *testing.T) {
	testenv.NeedAll(t)
	run(t, "a burst", func(t *testing.T, c *fakeConn) {
		var requests atomic.Int64
		failed := load(1000, 0, c.repeated(wait, func(ctx context.Context) error {
			n := requests.Add(1)
			if n%2 == 0 && n < 1800 {
				return after(time.Hour, nil)(ctx)
			}
			return after(time.Millisecond, nil)(ctx)
		}))
		if failed > 0 || c.age() > 5*time.Second {
			t.Errorf("%d calls failed, done after %v", failed, c.age())
		}
	})
	run(t, "late answers do not stop the repeats", func(t *testing.T, c *fakeConn) {
		// Half of the calls lose their first attempt, half of those their second, and so on. With one count for all
		// requests, the order of goroutines could make a call lose every attempt.
		var calls atomic.Uint64
		failed := load(1000, 20*time.Millisecond, func(ctx context.Context) error {
			n := calls.Add(1)
			numLost := int64(bits.TrailingZeros64(n))
			answerTime := time.Duration(n%10) * 40 * time.Millisecond
			var attempts atomic.Int64
			return c.repeated(wait, func(ctx context.Context) error {
				if attempts.Add(1) <= numLost {
					return after(time.Hour, nil)(ctx)
				}
				return after(answerTime, nil)(ctx)
			})(ctx)
		})
		if failed > 0 {
			t.Errorf("%d calls failed", failed)
		}
	})
	run(t, "calls to a dead service leave the reserve", func(t *testing.T, c *fakeConn) {
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { load(500, 0, c.repeated(wait, after(time.Hour, nil))) })
		time.Sleep(time.Second)
		var attempts atomic.Int64
		failed := load(1, 0, c.repeated(wait, func(ctx context.Context) error {
			if attempts.Add(1) == 1 {
				return after(time.Hour, nil)(ctx)
			}
			return nil
		}))
		if failed > 0 {
			t.Error("the call has failed")
		}
	})
}

// inTurn returns an attempt that runs the next of the steps each time.
func inTurn(steps ...func(context.Context) error) func(context.Context) error {
	var attempts atomic.Int64
	return func(ctx context.Context) error { return steps[attempts.Add(1)-1](ctx) }
}

func TestTimeOfTheRepeatForALostRequest(t *testing.T) {
	refused := after(0, errAway)
	lost := after(time.Hour, nil)
	answered := after(0, nil)
	check := func(t *testing.T, c *fakeConn, f func(context.Context) error, limit time.Duration) {
		t.Helper()
		err := c.do(15*time.Second, f)
		if err != nil || c.age() > limit {
			t.Errorf("%v after %v, want a result within %v", err, c.age(), limit)
		}
	}
	run(t, "after a refusal", func(t *testing.T, c *fakeConn) {
		check(t, c, inTurn(refused, lost, answered), 2*retryWait)
	})
	run(t, "another service refuses calls", func(t *testing.T, c *fakeConn) {
		check(t, c, answered, 0)
		go func() { _ = c.do(wait/2, refused) }() // ends at its deadline
		check(t, c, inTurn(lost, answered), wait)
	})
	run(t, "another answer has waited for a reconnect", func(t *testing.T, c *fakeConn) {
		const outage = 3 * time.Second
		c.state.Store(int64(Lost))
		time.AfterFunc(outage, func() { c.state.Store(int64(Connected)) })
		go func() { _ = c.do(0, after(outage, nil)) }() // ends with the outage
		check(t, c, inTurn(lost, answered), outage+pollInterval+wait)
	})
	run(t, "steady calls to another service are refused", func(t *testing.T, c *fakeConn) {
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { load(200, wait/3, c.repeated(wait, refused)) })
		check(t, c, inTurn(lost, answered), retryWait)
	})
	run(t, "the only call before it was late", func(t *testing.T, c *fakeConn) {
		const late = 10 * time.Second
		check(t, c, after(late, nil), late)
		check(t, c, inTurn(lost, answered), late+maxGapWaits*wait)
	})
	run(t, "a call has timed out after a slow answer", func(t *testing.T, c *fakeConn) {
		const timeout = 10 * time.Second
		go func() { _ = c.do(0, after(2*wait, nil)) }() // ends with its answer
		_ = c.do(timeout, lost)
		check(t, c, inTurn(lost, answered), timeout+2*retryWait)
	})
	run(t, "a quick answer follows a late one", func(t *testing.T, c *fakeConn) {
		const late = 3 * time.Second
		check(t, c, after(late, nil), late)
		time.AfterFunc(wait/2, func() { _ = c.do(0, answered) })
		check(t, c, inTurn(lost, answered), late+2*wait)
	})
}
