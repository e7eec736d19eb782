package client

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestAttemptSlots(t *testing.T) {
	const login = 100 * time.Millisecond
	for name, tc := range map[string]struct {
		othersTake, timeout time.Duration
		address             string
		connects            bool
		want                time.Duration
	}{
		"an attempt waits for the others": {login, time.Hour, "a", true, login},
		"another server has its own":      {login, time.Hour, "b", true, 0},
		"attempts hang":                   {time.Minute, time.Hour, "a", true, maxSlotTime},
		"the host is silent":              {time.Minute, time.Hour, "a", false, silentSlotTime},
		"the search ends":                 {time.Minute, login, "a", true, login},
	} {
		synctest.Test(t, func(t *testing.T) {
			var slots attemptSlots
			var others sync.WaitGroup
			began := time.Now()
			for i := range slotsPerServer() {
				connected, release := slots.acquire(t.Context(), "a")
				if tc.connects && i == 0 { // the other dials are late
					connected()
				}
				others.Go(func() {
					defer release()
					time.Sleep(tc.othersTake)
				})
			}
			ctx, cancel := context.WithTimeout(t.Context(), tc.timeout)
			defer cancel()
			_, release := slots.acquire(ctx, tc.address)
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
