package client

import (
	"context"
	"sync"
	"testing"
	"time"

	"vigil/internal/testsupport/testenv/virtualtime"
)

func TestAttemptSlots(t *testing.T) {
	const login = 100 * time.Millisecond
	for name, tc := range map[string]struct {
		othersTake, timeout time.Duration
		address             string
		want                time.Duration
	}{
		"an attempt waits for the others": {login, time.Hour, "a", login},
		"another server has its own":      {login, time.Hour, "b", 0},
		"attempts hang":                   {time.Minute, time.Hour, "a", maxSlotTime},
		"the search ends":                 {time.Minute, login, "a", login},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			var slots attemptSlots
			var others sync.WaitGroup
			began := time.Now()
			for range maxAttemptsAtServer {
				release := slots.acquire(t.Context(), "a")
				others.Go(func() {
					defer release()
					time.Sleep(tc.othersTake)
				})
			}
			ctx, cancel := context.WithTimeout(t.Context(), tc.timeout)
			defer cancel()
			release := slots.acquire(ctx, tc.address)
			if waited := time.Since(began); waited != tc.want {
				t.Errorf("%s: waited %v, want %v", name, waited, tc.want)
			}
			release()
			others.Wait()
			if len(slots.servers) > 0 {
				t.Errorf("%s: entries remain: %v", name, slots.servers)
			}
		})
	}
}
