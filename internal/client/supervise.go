package client

import (
	"context"
	"math/rand/v2"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/moment"
)

// supervise replaces the connection in use whenever that is necessary. It ends when the client is closed.
func (cl *Client) supervise(c *conn) {
	defer cl.finishClosing()
	second := &secondLine{client: cl}
	// shortLived counts the connections in a row that ended soon.
	for shortLived := 0; c != nil; shortLived++ {
		r := replacement{client: cl, old: c, second: second, since: time.Now(), shortLived: shortLived}
		r.ctx, r.cancel = context.WithCancel(cl.ctx)
		c = r.run()
		r.cancel()
		shortLived = r.shortLived
	}
}

// replacement replaces the connection in use, always in the same steps:
//
//  1. A search finds a server. Its connection is the second line.
//  2. The second line gets the subscriptions that linePolicy selects, if any.
//  3. The old connection ends: by itself, or because the second line is the better one. See replace_lines.go.
//  4. The second line delivers its held messages, gets the remaining subscriptions, and comes into use.
//
// If the old connection ends first, the search comes after that. A stale connection causes EventLost and a search, but
// stays open until step 3: its server may still send what it has queued.
type replacement struct {
	client *Client
	old    *conn
	second *secondLine
	ctx    context.Context // of the search
	cancel context.CancelFunc

	since       time.Time        // when old came into use
	shortLived  int              // how many connections in a row ended within minLasting
	loss        *connection.Loss // why old was lost, nil while it is in use
	giveUpTimer *time.Timer      // ends the search after Config.GiveUpAfter

	search      *serverSearch // nil if no other server is needed
	searchFor   searchReason
	isSearching bool // the search runs, or its result is not received yet

	lines  lines
	cutOff cutOffCheck
}

// searchReason is why the client needs another server.
type searchReason uint8

const (
	noSearch searchReason = iota
	forAlways
	forDoubt
	forLameDuck
	forLoss
)

// minLasting separates lasting connections from short-lived ones. After several short-lived connections in a row, the
// client waits longer before it reconnects, because the server may end every connection at once.
const minLasting = 4 * time.Second

// run waits until the old connection must be replaced, and returns the new one. It returns nil when the client is
// closed.
func (r *replacement) run() *conn {
	cl, c := r.client, r.old
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for !c.isClosed() {
		timer.Stop()
		if next := r.checkLines(time.Now()); !next.IsZero() {
			timer.Reset(time.Until(next))
		}
		r.startCutOffCheck()
		var found chan *conn // nil without a search, so that select never chooses its case
		if r.isSearching {
			found = r.search.found
		}
		select {
		case <-c.closed:
		case <-cl.ctx.Done():
			c.close(&connection.Loss{Cause: connection.CauseUser, Err: connection.ErrClosed})
		case loss := <-c.health:
			r.handleHealth(loss)
		case next := <-found:
			r.handleFound(next)
		case next := <-r.cutOff.found:
			r.handleCutOffCheck(next)
		case <-cl.wake:
		case <-cl.silence.timer.C:
		case <-timer.C:
		}
	}
	r.forgetShortLived()
	r.cutOff.stop()
	c.wg.Wait()
	unconfirmed, atRisk, closing := cl.detach(c)
	if closing {
		r.stopSearch()
		r.second.drop()
		return nil
	}
	if r.loss == nil {
		r.reportLoss(c.loss, unconfirmed, atRisk)
	}
	return r.resume(unconfirmed)
}

// handleFound handles the result of the search. next is nil if the client is being closed, or GiveUpAfter is over.
func (r *replacement) handleFound(next *conn) {
	r.isSearching = false
	switch {
	case next != nil:
		r.second.adopt(next)
		r.lines.secondChanged()
	case r.loss != nil:
		r.old.close(r.loss)
	}
}

// handleHealth handles a report of the watcher. loss is the reason why the connection is stale, or nil if it is alive
// again.
func (r *replacement) handleHealth(loss *connection.Loss) {
	cl, c := r.client, r.old
	switch {
	case loss != nil && r.lines.isLeaving():
		c.close(loss)
	case loss != nil:
		r.reportLoss(loss, cl.takeOutOfUse(c, loss), nil)
	default:
		cl.revive(c, r.loss, r.stopSearch(), r.second.conn != nil && r.lines.compared.isComplete())
		r.loss, r.lines.staleWait = nil, nil
		r.stopGiveUpTimer()
		r.cancel() // GiveUpAfter may have ended this context already
		r.ctx, r.cancel = context.WithCancel(cl.ctx)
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

// resume brings the next connection into use after the old one has ended.
func (r *replacement) resume(unconfirmed connection.Tally) *conn {
	cl, c := r.client, r.old
	defer r.stopGiveUpTimer()
	e := connection.Event{Kind: connection.EventResumed, Unconfirmed: unconfirmed, Loss: r.loss}
	if r.second.conn != nil && r.loss.Cause.Stale() && !c.hasLeft(r.loss) {
		loss := *r.loss // a copy: other goroutines may read the original
		loss.Answering = r.second.conn.server.String()
		e.Loss = &loss
	}
	next, outage := r.promote()
	if next == nil {
		next = r.reconnect()
		if next == nil {
			cl.startClosing(&connection.GaveUpError{After: cl.cfg.GiveUpAfter, Attempts: r.search.attempts, Last: r.search.lastErrs.Latest()})
			return nil
		}
		outage.To = next.confirmedAt
	}
	e.At, e.Server, e.PeerHeard, e.Attempt = next.confirmedAt, next.server.String(), next.peerHeard(), r.stopSearch()
	cl.mu.Lock()
	cl.describe(outage, c, next, &e)
	if cl.cfg.NoEcho && cl.subs.inGroups > 0 && c.info.Cluster != "" {
		next.delayPublishing()
	}
	cl.mu.Unlock()
	cl.attach(next, e)
	return next
}

// promote makes the second line the next connection, and returns the time of the outage. next is nil if there is no
// second line, or if it has ended as well. Then only the start of the outage is known.
func (r *replacement) promote() (*conn, liveness.Outage) {
	cl, c := r.client, r.old
	compared := r.compareAtEnd()
	next, gap := r.second.promote()
	from := c.deafFrom()
	if c.stale.Load() != nil { // a PONG may have arrived since then
		from = c.staleFrom
	}
	cl.updateProtection(c, merge.Facts{}, anySID)
	if next == nil {
		return nil, liveness.Outage{From: moment.First(from, gap.From)}
	}
	isConfirmed := cl.subscribe(cl.ctx, next)
	if isConfirmed {
		return next, compared.narrow(liveness.Outage{From: from, To: next.confirmedAt}, gap)
	}
	if compared.isComplete() { // messages have arrived until the end of next
		from = next.deafFrom()
	} else if compared.subscribed > 0 {
		from = moment.First(from, next.deafFrom())
	}
	r.searchAfter(next)
	return nil, liveness.Outage{From: moment.First(from, gap.From)}
}

// reconnect returns the first connection on which a server confirms the subscriptions, or nil.
func (r *replacement) reconnect() *conn {
	r.second.forgetMerges()
	if hasResult := r.isSearching && len(r.search.found) > 0; !hasResult {
		r.needSearch(forLoss)
	}
	r.isSearching = false
	return r.search.connect(r.client.ctx)
}

// forgetShortLived ends a series of short-lived connections if the old one has lasted.
func (r *replacement) forgetShortLived() {
	if time.Since(r.since) >= minLasting {
		r.shortLived = 0
	}
}

// firstWait returns a random wait before the first attempt. It grows with the number of connections in a row that were
// in use for less than minLasting.
func (r *replacement) firstWait() time.Duration {
	r.forgetShortLived()
	cl := r.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.plan.backoff.waitAfterLoss(r.shortLived, cl.rng)
}

// needSearch makes sure that a search runs for this reason. A search for another reason ends: it may be in a long wait.
func (r *replacement) needSearch(reason searchReason) {
	if r.search != nil && r.searchFor != reason {
		r.stopSearch()
	}
	if reason == noSearch || r.isSearching {
		return
	}
	if r.search == nil {
		var wait time.Duration
		switch {
		case reason == forLameDuck: // the server's clients must not all leave at once
			wait = r.firstWait() + rand.N(r.client.cfg.spread)
		case reason == forAlways || r.old.isClosed():
			wait = r.firstWait()
		default: // many clients may find the server silent at the same moment
			wait = rand.N(r.client.cfg.RetryBase)
		}
		r.search, r.searchFor = r.client.newSearch(r.ctx, r.old, wait), reason
		r.search.isForDoubt = reason == forDoubt && !r.lines.hasAlways
	}
	r.isSearching = true
	// Owned by the replacement, which receives from found or calls stopSearch.
	go r.search.run()
}

// searchAfter prepares the search for another server, after the second line c has ended.
func (r *replacement) searchAfter(c *conn) {
	if r.search != nil && (r.searchFor != forAlways || time.Since(r.second.since) < minLasting) {
		r.search.closeFailed(c) // the same server is tried again only after a wait
		return
	}
	r.stopSearch()
	if c.server.address != r.old.server.address {
		r.client.mu.Lock()
		defer r.client.mu.Unlock()
		r.client.plan.moveLast(c.server.address)
	}
}

// stopSearch ends the search and returns how many attempts it has made.
func (r *replacement) stopSearch() (tries int) {
	if r.search == nil {
		return 0
	}
	r.search.cancel()
	if r.isSearching {
		(<-r.search.found).dismiss()
	}
	tries, r.search, r.isSearching = r.search.attempts, nil, false
	return tries
}
