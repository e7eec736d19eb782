package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"vigil/internal/client/search"
)

// subRace makes the subscriptions on a new connection. If its server stays silent, a second connection gets them, too.
//
// The first connection that answers wins: with a message, a PONG, or the refusal of a SUB. Only the winner delivers the
// messages that both can get. The loser has only copies of them, or messages from the deaf window.
type subRace struct {
	// Fixed after construction.
	client          *Client
	ctx             context.Context // its end closes both connections
	first           *conn
	hasFixedTimeout bool // ctx has the only time limit

	// Guarded by core.mu.
	waiting map[*conn]chan struct{} // the open connections with the SUBs; the channel is closed if the other one wins
	winner  *conn
}

var (
	errOvertaken   = errors.New("another connection has answered first")
	errNoSubAnswer = errors.New("logged in, but no PONG after the subscriptions")
)

// subscribeAll makes all subscriptions that c does not have yet, and waits for the PONG after them. Unless once is set,
// a second connection may replace c. If isConfirmed is false, last is closed.
func (cl *Client) subscribeAll(ctx context.Context, c *conn, once bool) (last *conn, isConfirmed bool) {
	// On a spare line with subscriptions, the PONG comes after all messages that a slow program has not taken yet.
	hasFixedTimeout := cl.cfg.AttemptTimeout > 0 && c.in.noSubs.Load()
	if hasFixedTimeout {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, cl.cfg.AttemptTimeout, errOverdue)
		defer cancel()
	}
	r := &subRace{client: cl, ctx: ctx, first: c, hasFixedTimeout: hasFixedTimeout, waiting: make(map[*conn]chan struct{})}
	race := search.Race[*conn]{Once: once, First: r.tryFirst, Second: r.trySecond, Discard: (*conn).dismiss}
	_, failure := race.Run(ctx)
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cmp.Or(r.winner, c), failure == nil
}

func (r *subRace) tryFirst(_ context.Context, silent func(time.Duration)) (*conn, *search.Failure) {
	cl, c := r.client, r.first
	// Soon after the login, the server may still be busy with a crowd. A spare line may have logged in hours ago.
	queueTime := c.login.timeout - time.Since(c.login.confirmedAt)
	timeout := max(cl.cfg.AttemptTimeout, DefaultAttemptTimeout, queueTime)
	cl.mu.Lock()
	cl.subscribeAtNext(c)
	sent := r.enter(c)
	cl.mu.Unlock()
	if err := r.await(sent, timeout, silent); err != nil {
		return c, &search.Failure{Outcome: search.Unfinished, Err: err}
	}
	return c, nil
}

func (r *subRace) trySecond(ctx context.Context) (*conn, bool) {
	c := r.client.dialer.findAny(ctx)
	if c == nil {
		return nil, false
	}
	sent, isNeeded := r.enterSecond(c)
	if !isNeeded {
		c.dismiss()
		return nil, false
	}
	err := r.await(sent, search.SecondTimeout, func(time.Duration) {})
	return c, err == nil
}

// enterSecond sends the SUBs on c, unless the silence of the first connection has ended meanwhile.
func (r *subRace) enterSecond(c *conn) (sent sentSubs, isNeeded bool) {
	hasRecentData := time.Since(r.first.LastHeard()) < search.SecondAfter || r.first.isReaderLate()
	r.client.mu.Lock()
	defer r.client.mu.Unlock()
	if r.winner != nil || hasRecentData && !r.first.isClosed() {
		return sentSubs{}, false
	}
	r.first.in.race.Store(r)
	c.in.race.Store(r)
	r.client.subscribeAtRival(c)
	return r.enter(c), true
}

// sentSubs is a connection that waits for the PONG after its SUBs.
type sentSubs struct {
	conn      *conn
	answered  <-chan error
	overtaken <-chan struct{}
}

// enter sends the PING after the SUBs. mu is held.
func (r *subRace) enter(c *conn) sentSubs {
	r.waiting[c] = make(chan struct{})
	return sentSubs{conn: c, answered: c.enqueuePing(), overtaken: r.waiting[c]}
}

// await returns nil if the connection has won, and has got its PONG. Otherwise, it ends the connection.
func (r *subRace) await(sent sentSubs, timeout time.Duration, silent func(time.Duration)) error {
	c := sent.conn
	stop := c.watchProgress(r.ctx, func(silence time.Duration) bool {
		silent(silence)
		return r.hasFixedTimeout || silence < timeout
	})
	select {
	case <-sent.answered:
		c.login.confirmedAt = c.LastHeard()
		r.recordAnswer(c)
	case <-sent.overtaken:
	case <-c.closed:
	}
	stop()
	switch {
	case c.isClosed():
		c.wg.Wait()
		if errors.Is(c.loss.Err, errOverdue) {
			c.loss.Err = errNoSubAnswer
		}
		r.remove(c) // other goroutines can read the loss after this
		return c.loss
	case c.in.hasLost.Load():
		r.client.goUntilClosed(func(ctx context.Context) { r.endLoser(ctx, c) })
		return errOvertaken
	}
	return nil
}

// recordAnswer makes c the winner, unless there is one. A reader calls it before it handles the answer.
func (r *subRace) recordAnswer(c *conn) {
	cl := r.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	c.in.race.Store(nil)
	if r.winner != nil {
		return
	}
	r.winner = c
	cl.next, cl.rival = c, nil
	delete(r.waiting, c)
	for loser, overtaken := range r.waiting {
		loser.in.hasLost.Store(true)
		loser.in.overLimit = 0 // only the winner's refusals concern the program
		loser.enqueue(cl.subs.appendUnsubs)
		cl.losers = append(cl.losers, loser)
		cl.replyLines.remove(loser)
		close(overtaken)
	}
}

// endLoser closes the loser. Its server gives each message of a queue group to only one member. So the loser first
// delivers those, until the PONG after its UNSUBs. They can come after newer ones, and despite Config.NoEcho: no other
// member gets them.
func (r *subRace) endLoser(ctx context.Context, c *conn) {
	defer r.remove(c)
	r.client.mu.Lock()
	hasGroups := r.client.subs.inGroups > 0
	r.client.mu.Unlock()
	if !hasGroups {
		return
	}
	stop := c.expectProgress(ctx, search.SecondTimeout)
	defer stop()
	c.roundTrip(ctx)
}

// remove closes a connection that will not come into use.
func (r *subRace) remove(c *conn) {
	c.dismiss()
	cl := r.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	delete(r.waiting, c)
	switch c {
	case cl.next:
		cl.next = nil
	case cl.rival:
		cl.rival = nil
	}
	cl.losers = slices.DeleteFunc(cl.losers, func(loser *conn) bool { return loser == c })
	cl.endReplies(c)
	cl.broadcast() // for AwaitArrival
}
