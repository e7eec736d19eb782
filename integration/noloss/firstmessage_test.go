//go:build slow

package noloss_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// TestFirstMessageAfterTheReturn measures how long after its host's return a broker's first message arrives at a
// client. That includes the time that the broker needs to start. The client's own part is checked in virtual time by
// internal/client.
func TestFirstMessageAfterTheReturn(t *testing.T) {
	t.Parallel()
	for _, broker := range lab.Brokers() {
		t.Run(broker, func(t *testing.T) {
			t.Parallel()
			var mu sync.Mutex
			var took []time.Duration // guarded by mu
			t.Run("incidents", func(t *testing.T) {
				for range testenv.Pick(0, 1, 4) {
					t.Run("", func(t *testing.T) {
						t.Parallel()
						h := rig.NewFeedingHost(t, fault.PacketsDropped, broker, "numbers")
						l := rig.Listen(t, h, subscriber.Config{})
						heard := make(chan time.Time, 1)
						_, err := l.SubscribeFunc("numbers", func(*subscriber.Msg) {
							select {
							case heard <- time.Now():
							default:
							}
						})
						testenv.Must(t, err)
						for k := range testenv.Pick(0, 2, 5) {
							testenv.Await(t, "a message", heard)
							place := l.Events.Len()
							h.Vanish(t)
							l.Events.Await(t, place, subscriber.EventLost)
							time.Sleep(time.Duration(k) * 777 * time.Millisecond) // so that the host returns at any point of an attempt
							select {
							case <-heard: // from before the fault
							default:
							}
							testenv.Must(t, h.Site.Restore())
							back := time.Now()
							h.Start(t)
							first := testenv.Await(t, "the first message", heard).Sub(back)
							mu.Lock()
							took = append(took, first)
							mu.Unlock()
						}
					})
				}
			})
			if len(took) == 0 { // skipped or failed
				return
			}
			slices.Sort(took)
			t.Logf("first message after the host's return: median %v, longest %v; %v", took[len(took)/2], took[len(took)-1], took)
		})
	}
}
