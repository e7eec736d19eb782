//go:build race

package virtualtime

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// With synctest.Test in place of Test, the race detector of Go 1.26 crashes here. Once it does not, this package can go.
func TestTimersThatAreDueTogether(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for range 50_000 {
					<-time.After(0)
				}
			})
		}
		wg.Wait()
	})
	if after := runtime.GOMAXPROCS(0); after != before {
		t.Errorf("GOMAXPROCS is %d after the test, want %d", after, before)
	}
}
