package guard

import (
	"errors"
	"fmt"
	"os"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/natsprivate"
)

// countingHandler is the guard's nats.ErrHandler. It passes all errors on to the program's own.
type countingHandler struct {
	guard *guard
	own   nats.ErrHandler
}

func (h countingHandler) call(nc *nats.Conn, sub *nats.Subscription, err error) {
	if sub != nil && errors.Is(err, nats.ErrSlowConsumer) {
		h.guard.drops.add(sub)
	}
	h.guard.onOwnError(nc, err)
	if h.own != nil {
		h.own(nc, sub, err)
	}
}

// printError is for programs without an error handler. nats.go prints their errors, but does not
// export its function.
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
	g.rehookErrors(g.client.Conn())
}

// rehookErrors hooks an error handler that the program has set after guard.Option.
func (g *guard) rehookErrors(nc *nats.Conn) {
	if isHooked(nc.ErrorHandler()) {
		return
	}
	natsprivate.UpdateErrorHandler(nc, func(current nats.ErrHandler) nats.ErrHandler {
		if isHooked(current) { // by another goroutine
			return current
		}
		return newCountingHandler(g, current)
	})
	g.onOwnError(nc, nc.LastError()) // only the program's handler may have got it
}

// onOwnError gets the errors of the program's connection. It can get the same one twice.
func (g *guard) onOwnError(nc *nats.Conn, err error) {
	wasCounted := g.drops.noteDenial(err)
	if !wasCounted {
		g.onRefusal(nc, err)
	}
}

func isHooked(handler nats.ErrHandler) bool {
	return natsprivate.HaveSameCode(handler, newCountingHandler(nil, nil))
}

// newCountingHandler returns a function that has the same code address for every guard.
func newCountingHandler(g *guard, own nats.ErrHandler) nats.ErrHandler {
	return countingHandler{g, own}.call
}

// onRefusal gets the errors of the program's connection and of the extra one.
func (g *guard) onRefusal(nc *nats.Conn, err error) {
	isLimit := errors.Is(err, nats.ErrMaxSubscriptionsExceeded)
	if !isLimit && !errors.Is(err, nats.ErrPermissionViolation) {
		return
	}
	g.drops.refusals.Add(1)
	m := g.merger.Load()
	if m == nil {
		return
	}
	if isLimit {
		m.OnSubscriptionLimit(nc)
	} else {
		m.OnPermissionViolation()
	}
}
