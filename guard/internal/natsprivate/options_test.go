package natsprivate

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
)

// The logins of a search overlap, but the program's callbacks do not.
func TestLoginCallbacksRunOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turn := make(chan struct{}, 1)
		var running atomic.Int64
		options := nats.Options{TokenHandler: func() string {
			defer running.Add(-1)
			if running.Add(1) > 1 {
				t.Error("the callback is called concurrently")
			}
			time.Sleep(time.Second)
			return "token"
		}}
		var logins sync.WaitGroup
		for range 3 {
			logins.Go(func() {
				o := options
				SerializeLoginCallbacks(&o, turn)
				if got := o.TokenHandler(); got != "token" || o.UserJWT != nil {
					t.Errorf("token %q; UserJWT is set: %v", got, o.UserJWT != nil)
				}
			})
		}
		logins.Wait()
	})
}
