package guard

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
)

// dropCounter counts the messages that were dropped because the program was too slow. nats.go has a count for each
// subscription, but no list of them. So the guard learns of slow subscriptions from the error handler.
type dropCounter struct {
	total    atomic.Int64
	refusals atomic.Int64 // subscriptions and messages that a server has refused

	mu   sync.Mutex
	slow map[*nats.Subscription]int // the part of each subscription's count that is in total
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
	n, err := sub.Dropped()
	hasEnded := err != nil
	if hasEnded && hasSubFields {
		n = fieldsOf(sub).droppedCount()
	}
	if n > d.slow[sub] {
		d.total.Add(int64(n - d.slow[sub]))
		d.slow[sub] = n
	}
	if hasEnded {
		delete(d.slow, sub)
	}
}

// countingHandler is the guard's nats.ErrHandler. It passes all errors on to the program's own.
type countingHandler struct {
	guard *guard
	own   nats.ErrHandler
}

func (h countingHandler) call(nc *nats.Conn, sub *nats.Subscription, err error) {
	if sub != nil && errors.Is(err, nats.ErrSlowConsumer) {
		h.guard.drops.add(sub)
	}
	h.guard.onRefusal(nc, err)
	if h.own != nil {
		h.own(nc, sub, err)
	}
}

// printError is for programs without an error handler. nats.go prints their errors, but does not export its function.
func printError(nc *nats.Conn, sub *nats.Subscription, err error) {
	text := err.Error()
	if id, err := nc.GetClientID(); err == nil {
		text += fmt.Sprintf(" on connection [%d]", id)
	}
	if sub != nil {
		text += fmt.Sprintf(" for subscription on %q", sub.Subject)
	}
	fmt.Fprintln(os.Stderr, text)
}

// hookErrors makes nats.go report slow and refused subscriptions to the guard, too.
func (g *guard) hookErrors(o *nats.Options) {
	own := o.AsyncErrorCB
	if own == nil {
		own = printError
	}
	o.AsyncErrorCB = newCountingHandler(g, own)
}

// refreshDrops is called every few seconds. It may wait for nats.go's lock.
func (g *guard) refreshDrops() {
	g.drops.update()
	g.rehookErrors(g.nc)
}

// rehookErrors hooks an error handler that the program has set after guard.Option.
func (g *guard) rehookErrors(nc *nats.Conn) {
	own := nc.ErrorHandler()
	isHooked := reflect.ValueOf(own).Pointer() == reflect.ValueOf(newCountingHandler(nil, nil)).Pointer()
	if !isHooked {
		nc.SetErrorHandler(newCountingHandler(g, own))
		g.onRefusal(nc, nc.LastError()) // only the program's handler may have got it
	}
}

// newCountingHandler returns a function that has the same code address for every guard.
func newCountingHandler(g *guard, own nats.ErrHandler) nats.ErrHandler {
	return countingHandler{g, own}.call
}
