package liveness

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStallDoesNotUseUpTheTimeOfADial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stall = 5 * latePong
		ticks := make(chan time.Time)
		go func() { // ends with the test
			time.Sleep(stall)
			for {
				select {
				case ticks <- <-time.After(progressInterval):
				case <-t.Context().Done():
					return
				}
			}
		}()
		began := time.Now()
		awaitRunTime(t.Context(), ticks, latePong)
		if waited := time.Since(began); waited != stall+latePong {
			t.Errorf("the dial had %v", waited)
		}
		time.Sleep(progressInterval) // the goroutine then waits for the end of the test
	})
}
