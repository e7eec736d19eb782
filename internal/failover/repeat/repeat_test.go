package repeat

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/testenv"
)

const wait = 250 * time.Millisecond

var errAway, errClosed, errFinal = errors.New("away"), errors.New("closed"), errors.New("final")

type fakeConn struct {
	Repeater
	state, polls atomic.Int64
	done         chan struct{}
	start        time.Time
}

func (c *fakeConn) State() State               { c.polls.Add(1); return State(c.state.Load()) }
func (c *fakeConn) Done() <-chan struct{}      { return c.done }
func (c *fakeConn) ErrClosed() error           { return errClosed }
func (c *fakeConn) IsTemporary(err error) bool { return err == errAway }
func (c *fakeConn) age() time.Duration         { return time.Since(c.start) }

// do makes one call. A timeout of 0 means none.
func (c *fakeConn) do(timeout time.Duration, f func(context.Context) error) error {
	ctx := context.Background()
	if timeout > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	_, err := Do(ctx, &c.Repeater, c, wait, func(ctx context.Context) (int, error) { return 0, f(ctx) })
	return err
}

// run runs a test in virtual time. It also fails if a goroutine is left.
func run(t *testing.T, name string, f func(*testing.T, *fakeConn)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { f(t, &fakeConn{done: make(chan struct{}), start: time.Now()}) })
	})
}

// after returns an attempt that returns err after d.
func after(d time.Duration, err error) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func TestOneCall(t *testing.T) {
	const s = time.Second
	for name, tc := range map[string]struct {
		state   State
		timeout time.Duration
		f       func(context.Context) error
		errs    []error
		took    time.Duration
		repeats int64
	}{
		"the first attempt continues": {Connected, 0, after(3*s, nil), []error{nil}, 3 * s, 4},
		"an error is a result":        {Connected, 0, after(0, errFinal), []error{errFinal}, 0, 0},
		"deadline":                    {Connected, 2*s + wait, after(0, errAway), []error{errAway, context.DeadlineExceeded}, 2*s + wait, 2},
		"timeouts of attempts":        {Connected, s + wait, after(0, context.DeadlineExceeded), []error{context.DeadlineExceeded}, s + wait, 1},
		"a last chance":               {Connected, 2*s + 2*wait, after(0, errAway), []error{errAway}, 2*s + 2*wait, 3},
		"less time than a retry":      {Connected, 900 * time.Millisecond, after(0, errAway), []error{errAway}, 900 * time.Millisecond, 2},
		"enough time for an election": {Connected, 15*s + 2*wait, after(0, errAway), []error{errAway}, 15*s + 2*wait, 15},
		"no deadline":                 {Connected, 0, after(0, errAway), []error{errAway, errClosed}, 300*s + wait, 300},
		"lost":                        {Lost, 0, after(3*s, nil), []error{nil}, 3 * s, 0},
		"an answer while closing":     {Closing, 0, after(s, nil), []error{nil}, s, 0},
		"no answer while closing":     {Closing, 0, after(s, errAway), []error{errAway, errClosed}, s, 0},
		"closed while lost":           {Lost, 0, after(0, errAway), []error{errClosed}, 300*s + wait, 0},
	} {
		run(t, name, func(t *testing.T, c *fakeConn) {
			c.state.Store(int64(tc.state))
			time.AfterFunc(300*s+wait, func() { close(c.done) })
			err := c.do(tc.timeout, tc.f)
			for _, want := range tc.errs {
				if !errors.Is(err, want) || c.age() != tc.took || c.Repeats() != tc.repeats {
					t.Errorf("%v after %v and %d repeats, want %v, %v and %d", err, c.age(), c.Repeats(), want, tc.took, tc.repeats)
				}
			}
		})
	}
	run(t, "no wait", func(t *testing.T, c *fakeConn) {
		if _, err := Do(t.Context(), &c.Repeater, c, 0, func(context.Context) (int, error) { return 0, errAway }); err != errAway {
			t.Error(err)
		}
	})
	run(t, "panic", func(t *testing.T, c *fakeConn) {
		defer func() {
			if err, _ := recover().(error); !errors.Is(err, errFinal) || !strings.Contains(fmt.Sprint(err), "TestOneCall") {
				t.Errorf("the panic is %v", err)
			}
		}()
		_ = c.do(0, func(context.Context) error { panic(errFinal) })
	})
	run(t, "Goexit", func(t *testing.T, c *fakeConn) {
		go func() { // ends with its attempt
			t.Error("Do returns", c.do(0, func(context.Context) error { runtime.Goexit(); return nil }))
		}()
		synctest.Wait()
	})
}

// At 1,000 calls a second, no call fails, and the budget holds at all times.
func TestLoad(t *testing.T) {
	testenv.NeedAll(t)
	for name, tc := range map[string]struct {
		calls          int64
		outage, doneBy time.Duration
		meanwhile      func(context.Context) error
	}{
		"slow service":              {3000, time.Hour, 5 * time.Second, after(2*time.Second, nil)},
		"election":                  {5000, 4 * time.Second, 5100 * time.Millisecond, after(0, errAway)},
		"a burst in a long silence": {1000, 12 * time.Second, 13 * time.Second, after(time.Hour, nil)},
	} {
		run(t, name, func(t *testing.T, c *fakeConn) {
			var wg sync.WaitGroup
			var calls, attempts, answered, retries, failed, excess atomic.Int64
			for range tc.calls {
				calls.Add(1)
				wg.Go(func() {
					if c.do(15*time.Second, func(ctx context.Context) error {
						if attempts.Add(1) > calls.Load()+3*answered.Load()+4+int64(2*c.age().Seconds())+retries.Load() {
							excess.Add(1)
						}
						answer := after(time.Millisecond, nil)
						if c.age() < tc.outage {
							answer = tc.meanwhile
						}
						err := answer(ctx)
						switch err {
						case nil:
							answered.Add(1)
						case errAway:
							retries.Add(1)
						}
						return err
					}) != nil {
						failed.Add(1)
					}
				})
				time.Sleep(time.Millisecond)
			}
			if wg.Wait(); failed.Load() > 0 || excess.Load() > 0 || c.age() > tc.doneBy {
				t.Errorf("%d calls failed, %d attempts too many, done after %v", failed.Load(), excess.Load(), c.age())
			}
		})
	}
	run(t, "only one call polls", func(t *testing.T, c *fakeConn) {
		c.state.Store(int64(Lost))
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() { _ = c.do(5*time.Second+wait/2, after(0, errAway)) })
		}
		time.Sleep(5 * time.Second)
		c.state.Store(int64(Connected))
		if wg.Wait(); c.Repeats() != 100 || c.polls.Load() > 1000 {
			t.Errorf("%d repeats, %d polls", c.Repeats(), c.polls.Load())
		}
	})
}

// The calls of an outage empty the pool. A minute later, a lost request is repeated as soon as on a new connection.
func TestPoolFillsWithoutCalls(t *testing.T) {
	run(t, "after an outage", func(t *testing.T, c *fakeConn) {
		for range 3 {
			if c.do(time.Second, after(time.Hour, nil)) == nil {
				t.Fatal("a call to a dead service has succeeded")
			}
		}
		time.Sleep(time.Minute)

		var attempts atomic.Int64
		began := time.Now()
		err := c.do(time.Second, func(ctx context.Context) error {
			if attempts.Add(1) == 1 {
				return after(time.Hour, nil)(ctx)
			}
			return nil
		})
		if took := time.Since(began); err != nil || took > 2*wait {
			t.Errorf("the call has ended after %v with %v", took, err)
		}
	})
}
