// Package wait has a sleep that a context can end.
package wait

import (
	"context"
	"time"
)

// For waits for d and returns nil. If ctx is done first, it returns the error of ctx.
func For(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// SetTimer makes t fire at the time at, or stops it if at is zero.
func SetTimer(t *time.Timer, at time.Time) {
	if at.IsZero() {
		t.Stop()
	} else {
		t.Reset(time.Until(at))
	}
}
