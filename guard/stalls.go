package guard

import (
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/natsprivate"
	"vigil/internal/client/stall"
)

// stallFinder finds handlers that hang. Channels and synchronous subscriptions do not count:
// messages may stay in them without harm, for example between two calls of Fetch.
type stallFinder struct {
	tracker stall.Tracker[*nats.Subscription]

	mu sync.Mutex
	// handled has the counters for the handlers of Subscribe. nats.go sees only the callback that
	// queues their messages.
	handled map[*nats.Subscription]func() int64 // guarded by mu
}

// add adds the counter of a subscription, until remove is called.
func (f *stallFinder) add(sub *nats.Subscription, handled func() int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.handled == nil {
		f.handled = make(map[*nats.Subscription]func() int64)
	}
	f.handled[sub] = handled
}

func (f *stallFinder) remove(sub *nats.Subscription) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.handled, sub)
}

// since returns the time for connection.Report.HangsSince.
func (f *stallFinder) since(nc *nats.Conn, now time.Time) time.Time {
	subs, ok := natsprivate.Subscriptions(nc, natsprivate.NoWait)
	if !ok { // for example during a Subscribe
		return f.tracker.Latest()
	}
	return f.tracker.Since(now, func(yield func(*nats.Subscription, int64) bool) {
		for _, sub := range subs {
			if hasBusyHandler(sub) && !yield(sub, f.taken(sub)) {
				return
			}
		}
	})
}

func (f *stallFinder) taken(sub *nats.Subscription) int64 {
	f.mu.Lock()
	handled := f.handled[sub]
	f.mu.Unlock()
	if handled != nil {
		return handled()
	}
	n, _ := sub.Delivered() // fails only after the end of the subscription
	return n
}
