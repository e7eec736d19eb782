package doctorcmd

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/base/wait"
	"vigil/internal/doctor"
)

func TestSeriesCountsTimeWithoutAnswer(t *testing.T) {
	const requests, timeout = 35, 5 * time.Second
	for _, c := range []struct {
		server          string
		roundTrip, want time.Duration
		cause           error
	}{
		{"distant", 350 * time.Millisecond, requests * 350 * time.Millisecond, nil},
		{"overloaded", 3 * time.Second, 4 * timeout, errSeriesTooLong},
		{"dead", time.Hour, timeout, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			ask := countAnswers(func(ctx context.Context, _ doctor.Message) ([][]byte, error) {
				if err := wait.For(ctx, c.roundTrip); err != nil {
					return nil, err
				}
				return [][]byte{nil}, nil
			})
			begun := time.Now()
			runSeries(t.Context(), timeout, func(ctx context.Context) {
				for range requests {
					_, _ = ask(ctx, doctor.Message{})
				}
				if took, cause := time.Since(begun), context.Cause(ctx); took != c.want || cause != c.cause {
					t.Errorf("%s: ends after %v with %v, want %v and %v", c.server, took, cause, c.want, c.cause)
				}
			})
		})
	}
}
