package search

import (
	"context"
	"slices"
	"testing"
	"time"

	"vigil/internal/testsupport/testenv/virtualtime"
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
		virtualtime.Test(t, func(t *testing.T) {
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
	virtualtime.Test(t, func(t *testing.T) {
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
