package search

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestOverlappingAttempts(t *testing.T) {
	for _, tc := range []struct {
		name     string
		connects bool
		pace     Pace // during the pause
		pause    time.Duration
		want     []float64 // when the attempts begin, in seconds
	}{
		{"a silent host", false, OneAtATime, time.Hour, []float64{0, 0.5, 1.5, 3.5, 5.5, 7.5, 9.5, 11.5}},
		{"a silent port", true, NormalPace, 0, []float64{0, 0.5, 1.5, 3.5, 7.5, 11.5}},
		{"a paused server or a load balancer", true, SlowPace, time.Hour, []float64{0, 4, 8}},
		{"a paused server", true, OneAtATime, time.Hour, []float64{0}},
		{"a reset ends the pause", true, OneAtATime, 10 * time.Second, []float64{0, 10, 11}},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var got []float64
			host := hostOf(nil, "a")
			host.Overlaps = true
			host.Pace = func(Target) Pace {
				if time.Since(began) < tc.pause {
					return tc.pace
				}
				return NormalPace
			}
			host.Try = func(ctx context.Context, a Attempt) (string, *Failure) {
				if tc.connects {
					a.Connected()
				}
				return "", staySilent(ctx, a.Address)
			}
			host.Planned = func(_ Target, wait time.Duration) {
				if wait == 0 {
					got = append(got, time.Since(began).Round(100*time.Millisecond).Seconds())
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), 11900*time.Millisecond)
			defer cancel()
			New(ctx, Request{}, host).Find()
			if !slices.Equal(got, tc.want) {
				t.Errorf("%s: attempts at %v, want %v", tc.name, got, tc.want)
			}
		})
	}
}

// A server that continues sends INFO on all connections in its queue. It must get only one login.
func TestAnswerEndsOtherAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var otherEndedAfter time.Duration
		host := hostOf(nil, "a")
		host.Try = func(ctx context.Context, a Attempt) (string, *Failure) {
			if time.Now().After(began) {
				defer func() { otherEndedAfter = time.Since(began) }()
				return "", staySilent(ctx, a.Address)
			}
			time.Sleep(a.LateAfter)
			a.Late(a.LateAfter, context.DeadlineExceeded)
			time.Sleep(time.Second)
			a.Answered()
			time.Sleep(10 * time.Second)
			return a.Address, nil
		}
		New(t.Context(), Request{}, host).Find()
		if want := FirstProgressTimeout + time.Second; otherEndedAfter != want {
			t.Errorf("the other attempt ended after %v, want %v", otherEndedAfter, want)
		}
	})
}

func TestConnectedAttemptDelaysTheNextServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var connected string
		host := hostOf(nil, "a", "b")
		host.Connected = func(t Target) { connected = t.Address }
		host.Try = func(ctx context.Context, a Attempt) (string, *Failure) {
			if a.Address == "b" {
				return a.Address, nil
			}
			a.Connected()
			return "", staySilent(ctx, a.Address)
		}
		began := time.Now()
		New(t.Context(), Request{}, host).Find()
		if connected != "a" || time.Since(began) != ParallelDelayConnected {
			t.Errorf("%q has connected, and b was tried after %v", connected, time.Since(began))
		}
	})
}

func TestLoginTimeout(t *testing.T) {
	for _, tc := range []struct {
		why     string
		earlier []Outcome
		isLate  bool
		want    time.Duration
	}{
		{"the first attempt", nil, false, FirstProgressTimeout},
		{"the host was silent", []Outcome{NoAnswer}, false, FirstProgressTimeout},
		{"the server was busy twice", []Outcome{NoInfo, Unfinished}, false, 4 * FirstProgressTimeout},
		{"the server has restarted", []Outcome{NotListening, NoInfo}, false, maxQueueTime},
		{"the INFO was late", nil, true, maxQueueTime},
	} {
		synctest.Test(t, func(t *testing.T) {
			var got time.Duration
			var tries []try
			for _, outcome := range tc.earlier {
				tries = append(tries, func(Attempt) *Failure { return &Failure{Outcome: outcome} })
			}
			tries = append(tries, func(a Attempt) *Failure {
				if tc.isLate {
					beLate(a)
				}
				got = a.Answered()
				return nil
			})
			New(t.Context(), Request{}, scriptedHost(tries...)).Find()
			if got != tc.want {
				t.Errorf("%s: the timeout is %v, want %v", tc.why, got, tc.want)
			}
		})
	}
}

func TestLateAttemptStaysOpen(t *testing.T) {
	for _, tc := range []struct {
		why       string
		request   Request
		hasAnswer bool
		silence   time.Duration
		want      bool
	}{
		{"it may be in the server's queue", Request{}, false, FirstProgressTimeout, true},
		{"no queue is that long", Request{}, false, maxQueueTime, false},
		{"another address of the name has answered", Request{}, true, FirstProgressTimeout, false},
		{"each server is tried once", Request{Once: true}, false, FirstProgressTimeout, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			New(t.Context(), tc.request, scriptedHost(func(a Attempt) *Failure {
				if tc.hasAnswer {
					a.Answered()
				}
				got := a.Late(tc.silence, errLate)
				if got != tc.want {
					t.Errorf("%s: Late returns %v", tc.why, got)
				}
				return nil
			})).Find()
		})
	}
}

// Each case shows when the attempts at one address begin, and which failures the caller gets.
func TestAttemptsAtOneAddress(t *testing.T) {
	closed := &Failure{NotListening, errors.New("closed")}
	closeAtOnce := func(Attempt) *Failure { return closed }
	closeLater := func(a Attempt) *Failure {
		beLate(a)
		time.Sleep(3 * time.Second)
		return closed
	}
	closeInLogin := func(a Attempt) *Failure {
		beLate(a)
		time.Sleep(time.Second)
		a.Answered()
		time.Sleep(4 * time.Second)
		return closed
	}
	slowLogin := func(a Attempt) *Failure {
		a.Answered()
		time.Sleep(5 * time.Second)
		return nil
	}
	closeJustBeforeTheAnswer := func(Attempt) *Failure {
		time.Sleep(time.Second - 1)
		return closed
	}
	for _, tc := range []struct {
		why      string
		overlaps bool
		tries    []try
		want     string
	}{
		{"the end of a late attempt causes no third one", false, []try{closeLater},
			"0s try, 2s late, 2s try, 5s closed"},
		{"a late attempt replaces the second one, and fails", false, []try{closeInLogin},
			"0s try, 2s late, 2s try, 7s closed, 7s try"},
		{"no attempt begins during a late login", false, []try{closeInLogin, closeJustBeforeTheAnswer},
			"0s try, 2s late, 2s try, 3s closed, 7s closed, 7s try"},
		{"the second attempt replaces a late one", false, []try{closeLater, slowLogin},
			"0s try, 2s late, 2s try"},
		{"neither an ended attempt nor a login becomes late", true, []try{closeAtOnce, slowLogin},
			"0s try, 0s closed, 0s try"},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var events []string
			record := func(event string) {
				events = append(events, fmt.Sprint(time.Since(began).Round(time.Second), " ", event))
			}
			host := scriptedHost(tc.tries...)
			host.Cap, host.Overlaps = DefaultBase, tc.overlaps
			host.Failed = func(_ Target, f Failure) { record(f.Err.Error()) }
			host.Planned = func(_ Target, wait time.Duration) {
				if wait == 0 {
					record("try")
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			New(ctx, Request{}, host).Find()
			if got := strings.Join(events, ", "); got != tc.want {
				t.Errorf("%s:\n got %s\nwant %s", tc.why, got, tc.want)
			}
		})
	}
}

func TestContextEndsWithItsAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ofAttempt context.Context
		host := hostOf(func(ctx context.Context, _ string) *Failure {
			ofAttempt = ctx
			return &Failure{Outcome: NotListening}
		}, "a")
		hasEnded := false
		host.Failed = func(Target, Failure) { hasEnded = ofAttempt.Err() != nil }
		New(t.Context(), Request{Once: true}, host).Find()
		if !hasEnded {
			t.Error("the context of a failed attempt lasts as long as the search")
		}
	})
}

func TestRunWaitsForItsCallbacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := scriptedHost(func(a Attempt) *Failure {
			a.Connected()
			time.Sleep(time.Second)
			return nil
		})
		var hasReturned atomic.Bool
		host.Overlaps = true
		host.Pace = func(Target) Pace {
			time.Sleep(time.Minute)
			hasReturned.Store(true)
			return NormalPace
		}
		New(t.Context(), Request{}, host).Find()
		if !hasReturned.Load() {
			t.Error("Run has returned during a call of Pace")
		}
	})
}

// try is the course of one attempt.
type try func(Attempt) *Failure

// scriptedHost returns a host with one address. After the given attempts, that stays silent.
func scriptedHost(tries ...try) Callbacks[string] {
	var begun atomic.Int32
	host := hostOf(nil, "a")
	host.Try = func(ctx context.Context, a Attempt) (string, *Failure) {
		i := int(begun.Add(1)) - 1
		if i >= len(tries) {
			return "", staySilent(ctx, a.Address)
		}
		return a.Address, tries[i](a)
	}
	return host
}

var errLate = errors.New("late")

func beLate(a Attempt) {
	time.Sleep(a.LateAfter)
	a.Late(a.LateAfter, errLate)
}
