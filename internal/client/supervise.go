package client

import (
	"context"
	"math/rand/v2"
	"time"

	"vigil/connection"
)

// supervise replaces the connection in use whenever that is necessary. It ends when the client is closed.
func (cl *Client) supervise(c *conn) {
	defer cl.finishClosing()
	// shortLived counts the connections in a row that ended soon. firstWait sets it to 0 after one that lasted.
	for shortLived := 0; c != nil; shortLived++ {
		r := replacement{client: cl, old: c, since: time.Now(), shortLived: shortLived}
		r.ctx, r.cancel = context.WithCancel(cl.ctx)
		c = r.run()
		r.cancel()
		shortLived = r.shortLived
	}
}

// replacement replaces the connection in use. The old connection is closed when a better one is ready, and not
// before:
//
//	the connection is stale       EventLost, and a search for a server begins. The connection stays open, since
//	                              its server may still send what it has queued. Data that arrives ends the
//	                              search. When another connection works, liveness.Replacement decides.
//	the server is in lame duck    A search begins. The subscriptions move to the server that is found: see
//	mode                          lameduck.go.
//	the connection has ended      EventLost, and the first server that answers is used.
type replacement struct {
	client *Client
	old    *conn
	ctx    context.Context // of the search
	cancel context.CancelFunc

	since       time.Time        // when old came into use
	shortLived  int              // how many connections in a row ended within minLasting
	loss        *connection.Loss // why old was lost, nil while it is in use
	search      *serverSearch    // the running search, or nil
	giveUpTimer *time.Timer      // ends the search after Config.GiveUpAfter
}

// minLasting separates lasting connections from short-lived ones. After several short-lived connections in a row, the
// client waits longer before it reconnects, because the server may end every connection at once.
const minLasting = 4 * time.Second

// run waits until the old connection must be replaced, and returns the new one. It returns nil when the client is
// closed.
func (r *replacement) run() *conn {
	cl, c := r.client, r.old
	var moved *conn // the new connection, if it has the subscriptions already: see lameduck.go
	for !c.isClosed() {
		var found chan *conn // nil without a search, so that select never chooses its case
		if r.search != nil {
			found = r.search.found
		}
		select {
		case <-c.closed:
		case <-cl.ctx.Done():
			c.close(&connection.Loss{Cause: connection.CauseUser, Err: connection.ErrClosed})
		case loss := <-c.health:
			r.handleHealth(loss)
		case <-c.lameDuck:
			r.startSearch(r.firstWait() + rand.N(cl.cfg.spread)) // the server's clients must not all leave at once
		case next := <-found:
			switch {
			case r.loss != nil: // the old connection is stale, and it is time to replace it
				found <- next // put it back: resume receives it again
				c.close(r.loss)
			case next == nil: // the client is being closed
				r.search = nil
			case cl.move(c, next):
				moved, r.search = next, nil
			default:
				r.search.continueAfter(next)
			}
		}
	}
	c.wg.Wait()
	unconfirmed, atRisk, closing := cl.detach(c)
	if closing {
		r.stopSearch()
		moved.dismiss()
		return nil
	}
	if r.loss == nil {
		r.reportLoss(c.loss, unconfirmed, atRisk)
	}
	return r.resume(moved, unconfirmed)
}

// handleHealth handles a report of the watcher. loss is the reason why the connection is stale, or nil if it is alive
// again.
func (r *replacement) handleHealth(loss *connection.Loss) {
	cl, c := r.client, r.old
	if loss != nil {
		r.reportLoss(loss, cl.takeOutOfUse(c, loss), nil)
		r.startSearch(rand.N(cl.cfg.RetryBase)) // many clients may find the server silent at the same moment
		return
	}
	cl.revive(c, r.loss, r.stopSearch())
	r.loss = nil
	r.stopGiveUpTimer()
	r.cancel() // GiveUpAfter may have ended this context already
	r.ctx, r.cancel = context.WithCancel(cl.ctx)
	if c.inLameDuck.Load() {
		r.startSearch(r.firstWait())
	}
}

// reportLoss emits EventLost, and starts the timer for Config.GiveUpAfter.
func (r *replacement) reportLoss(loss *connection.Loss, unconfirmed connection.Tally, atRisk []connection.Message) {
	r.loss = loss
	if after := r.client.cfg.GiveUpAfter; after > 0 {
		r.giveUpTimer = time.AfterFunc(after, r.cancel)
	}
	r.client.events.Emit(connection.Event{Kind: connection.EventLost, At: loss.At, Server: loss.Server, Loss: loss, Unconfirmed: unconfirmed, AtRisk: atRisk})
}

// stopGiveUpTimer is called when there is a connection again.
func (r *replacement) stopGiveUpTimer() {
	if r.giveUpTimer != nil {
		r.giveUpTimer.Stop()
	}
}

// resume brings the next connection into use after the old one has ended. moved is the connection that has the
// subscriptions already, or nil.
func (r *replacement) resume(moved *conn, unconfirmed connection.Tally) *conn {
	cl, c, next, tries := r.client, r.old, moved, 0
	defer r.stopGiveUpTimer()
	cl.deliverForQueueGroups(c)
	deafFrom, deafTo := c.deafFrom(), time.Time{}
	if moved != nil {
		var ok bool
		if deafFrom, deafTo, ok = cl.finishMove(c, moved); !ok {
			next = nil
		}
	}
	if next == nil {
		if c.inLameDuck.Load() && r.search != nil && len(r.search.found) == 0 {
			r.stopSearch() // it may still be in its random wait of up to moveSpread; a new search begins sooner
		}
		r.startSearch(r.firstWait())
		next = r.search.connect(cl.ctx)
		tries = r.search.attempts
		if next == nil {
			cl.startClosing(&connection.GaveUpError{After: cl.cfg.GiveUpAfter, Attempts: tries, Last: r.search.lastErrs.Latest()})
			return nil
		}
		deafTo = next.confirmedAt
		if r.loss.Cause.Stale() && r.search.answeredMeanwhile != "" {
			loss := *r.loss // a copy: other goroutines may read the original
			loss.Answering = r.search.answeredMeanwhile
			r.loss = &loss
		}
	}
	if deafTo.Before(deafFrom) { // the new connection had the subscriptions before the old one failed
		deafFrom = deafTo
	}
	cl.attach(next, connection.Event{Kind: connection.EventResumed, At: next.confirmedAt, Server: next.server.String(), Attempt: tries,
		DeafFrom: deafFrom, DeafTo: deafTo, Unconfirmed: unconfirmed, Loss: r.loss, PeerHeard: next.peerHeard()})
	return next
}

// firstWait returns a random wait before the first attempt. It grows with the number of connections in a row that were
// in use for less than minLasting.
func (r *replacement) firstWait() time.Duration {
	if time.Since(r.since) >= minLasting {
		r.shortLived = 0
	}
	cl := r.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.plan.backoff.waitAfterLoss(r.shortLived, cl.rng)
}

// startSearch begins a search unless one is running.
func (r *replacement) startSearch(wait time.Duration) {
	if r.search == nil {
		r.search = r.client.newSearch(r.ctx, r.old, wait)
		// Owned by the replacement, which receives from found or calls stopSearch.
		go r.search.run()
	}
}

// stopSearch ends the search and returns how many attempts it has made.
func (r *replacement) stopSearch() (tries int) {
	if r.search == nil {
		return 0
	}
	r.search.cancel()
	(<-r.search.found).dismiss()
	tries, r.search = r.search.attempts, nil
	return tries
}
