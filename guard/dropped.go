package guard

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/natsprivate"
)

// dropCounter counts the messages that were dropped because the program was too slow. nats.go has a
// count for each subscription, but no public list of them. The guard learns of slow subscriptions
// from the error handler. dropCounter also counts the server's refusals.
type dropCounter struct {
	total    atomic.Int64
	refusals atomic.Int64 // subscriptions and messages that a server has refused

	mu sync.Mutex

	// Guarded by mu.
	slow       map[*nats.Subscription]int // the part of each subscription's count that is in total
	lastDenial error                      // on the program's connection
}

// noteDenial remembers err if it is a permission violation, and reports whether it has seen that
// one already. nats.go makes a new error for each violation. Its error for the limit of
// subscriptions is always the same, so that one must count as new.
func (d *dropCounter) noteDenial(err error) (isKnown bool) {
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	isKnown = err == d.lastDenial
	d.lastDenial = err
	return isKnown
}

// add adds a subscription that was reported as slow.
func (d *dropCounter) add(sub *nats.Subscription) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.slow == nil {
		d.slow = make(map[*nats.Subscription]int)
	}
	if _, isKnown := d.slow[sub]; !isKnown {
		if !sub.IsValid() { // total may have its count already
			return
		}
		d.slow[sub] = 0
	}
	d.updateLocked(sub)
}

// update reads the counts of the slow subscriptions, and returns the total.
func (d *dropCounter) update() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	for sub := range d.slow {
		d.updateLocked(sub)
	}
	return d.total.Load()
}

func (d *dropCounter) updateLocked(sub *nats.Subscription) {
	n, hasEnded := natsprivate.Dropped(sub)
	if n > d.slow[sub] {
		d.total.Add(int64(n - d.slow[sub]))
		d.slow[sub] = n
	}
	if hasEnded {
		delete(d.slow, sub)
	}
}
