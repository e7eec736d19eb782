// Package wait has a sleep that a context can end, and wakes goroutines that wait for a timer or a channel.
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

// Signal puts a token into ch, which has a buffer of one. If there is a token already, it does nothing.
func Signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
