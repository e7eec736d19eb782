package client

import (
	"context"
	"sync/atomic"
	"time"

	"vigil/connection"
)

// serverSearch finds a server that answers. It runs in a goroutine of its own, because the old connection may still be
// in use. The connection that it finds is logged in and has no subscriptions yet.
type serverSearch struct {
	client        *Client
	old           *conn      // the connection to replace, or nil
	once          bool       // try each server once
	isForDoubt    bool       // it needs a slot of doubtLogins
	quietAttempts int        // number of attempts at the beginning that emit no EventRetrying
	found         chan *conn // gets the connection, or nil if ctx has ended or each server was tried once
	ctx           context.Context
	cancel        context.CancelFunc

	refusal atomic.Pointer[connection.Loss] // why a server that answers has last refused the login

	// Owned by run until it sends to found, and then by the goroutine that has received the value.
	attempts int                     // number of attempts that began while there was no connection
	reported int                     // number of the last attempt with an EventRetrying
	lastErrs connection.ConnectError // why the last attempt at each server failed
}

// newSearch prepares a search, which run then carries out. The first attempt comes after wait.
func (cl *Client) newSearch(ctx context.Context, old *conn, wait time.Duration) *serverSearch {
	s := &serverSearch{client: cl, old: old, found: make(chan *conn, 1)}
	s.ctx, s.cancel = context.WithCancel(ctx)
	cl.mu.Lock()
	cl.plan.beginSearch(time.Now(), wait)
	if old != nil && old.isSilentOrStopping() {
		cl.plan.moveLast(old.server.address) // try other servers first
	}
	cl.mu.Unlock()
	return s
}

// isSilentOrStopping reports whether c must be replaced by one to another server: it is stale, its server is in lame
// duck mode, or it is still open and needs a second line.
func (c *conn) isSilentOrStopping() bool {
	return !c.isClosed() || c.inLameDuck.Load() || c.loss.Cause.Stale()
}

// run is the goroutine of the search. It sends the result to found.
func (s *serverSearch) run() {
	if s.isForDoubt {
		hasSlot := doubtLogins.acquire(s.ctx)
		if !hasSlot {
			s.found <- nil
			return
		}
		defer doubtLogins.release()
	}
	s.found <- s.client.dialParallel(s.ctx, s)
}

// continueAfter continues the search if next, the connection that it has found, cannot be used after all.
func (s *serverSearch) continueAfter(next *conn) {
	s.closeFailed(next)
	// Owned by the caller, which receives from found.
	go s.run()
}

// canReplace reports whether c is of use in addition to old, which may be nil. After a loss, any server is better than none.
func (c *conn) canReplace(old *conn) bool {
	if old == nil || old.isClosed() {
		return true
	}
	c.client.mu.Lock()
	inLameDuck := c.info.LameDuck
	c.client.mu.Unlock()
	switch {
	case old.inLameDuck.Load():
		isSame := c.server.address == old.server.address && c.serverID.ID == old.serverID.ID
		return !inLameDuck && !isSame
	case old.stale.Load() != nil:
		return true
	}
	return !inLameDuck && c.isInClusterWith(old)
}

// isInClusterWith reports whether c and other go to different servers of one cluster. Only such servers have the same
// messages. The address does not show that: a load balancer has one for all servers.
func (c *conn) isInClusterWith(other *conn) bool {
	c.client.mu.Lock()
	defer c.client.mu.Unlock()
	return c.info.Cluster != "" && c.info.Cluster == other.info.Cluster && c.serverID.ID != other.serverID.ID
}

// closeFailed closes next, a connection that failed after the login, and records the failed attempt.
func (s *serverSearch) closeFailed(next *conn) {
	next.dismiss()
	s.refusal.Store(nil)
	cl := s.client
	cl.mu.Lock()
	cl.plan.failAttempt(next.server.address, unfinished, time.Now(), cl.rng)
	servers := cl.plan.len()
	cl.mu.Unlock()
	s.recordError(next.server, next.loss, servers)
}

// recordError adds the reason why an attempt failed. It keeps only the latest reasons, as many as there are servers.
func (s *serverSearch) recordError(failed server, loss *connection.Loss, servers int) {
	s.lastErrs.Servers, s.lastErrs.Errs = append(s.lastErrs.Servers, failed.String()), append(s.lastErrs.Errs, loss)
	if more := len(s.lastErrs.Errs) - servers; more > 0 {
		s.lastErrs.Servers, s.lastErrs.Errs = s.lastErrs.Servers[more:], s.lastErrs.Errs[more:]
	}
}

// lastRefusal returns the error of a refused login or of TLS, or nil. The search may be running.
func (s *serverSearch) lastRefusal() error {
	if loss := s.refusal.Load(); loss != nil {
		return loss
	}
	return nil
}

// dialParallel makes the attempts that the plan wants, several at a time. It returns the first connection on which a
// server has confirmed the login. It returns nil if ctx has ended, or, with s.once, after it has tried each server
// once.
func (cl *Client) dialParallel(ctx context.Context, s *serverSearch) *conn {
	ctx, cancel := context.WithCancel(ctx)
	results, running := make(chan result), 0
	defer func() { // the other attempts are not needed
		cancel()
		for ; running > 0; running-- {
			r := <-results
			cl.attemptEnded(r)
			r.conn.dismiss()
			if r.loss != nil && len(s.lastErrs.Errs) == 0 { // ctx has ended during the first attempt
				s.recordError(r.server, r.loss, 1)
			}
		}
	}()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		a, at, ok := cl.nextAttempt(ctx, s)
		switch {
		case a != nil:
			running++
			// Owned by this call, which receives from it. Ends when the attempt has ended, at the
			// latest when ctx is done.
			go func() { results <- cl.dialer.dial(ctx, a) }()
			continue
		case !ok && running == 0:
			return nil
		case ok:
			timer.Reset(time.Until(at))
		}
		select {
		case r := <-results:
			running--
			cl.attemptEnded(r)
			if r.conn != nil && !r.conn.canReplace(s.old) {
				r.conn.dismiss()
				r = result{attempt: r.attempt, loss: r.conn.loss, outcome: unsuitable}
				if s.old.inLameDuck.Load() { // there is little time
					r.outcome = notListening
				}
			}
			// If ctx has ended, the errors of earlier attempts are more useful than the one of this attempt.
			if r.conn != nil || ctx.Err() != nil && len(s.lastErrs.Errs) > 0 {
				return r.conn
			}
			cl.mu.Lock()
			cl.plan.failAttempt(r.address, r.outcome, time.Now(), cl.rng)
			servers := cl.plan.len()
			cl.mu.Unlock()
			s.recordError(r.server, r.loss, servers)
			if r.outcome == rejected || r.outcome == noRoom {
				s.refusal.Store(r.loss)
			}
		case <-timer.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// attemptEnded passes the end of an attempt to the plan.
func (cl *Client) attemptEnded(r result) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.plan.endAttempt(r.address)
}

// recordLateInfo passes to the plan that an attempt has left a server because its INFO was late.
func (cl *Client) recordLateInfo(s server, lateness time.Duration) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.plan.recordLateInfo(s.address, lateness)
}

// requiresTLS reports whether the plan allows only encrypted connections.
func (cl *Client) requiresTLS() bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.plan.tls
}

// requireTLS makes the plan allow only encrypted connections, to all servers.
func (cl *Client) requireTLS() {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.plan.tls = true
}

// nextAttempt returns the attempt to begin now. If none is due, a is nil, and at is the time of the next one. ok is
// false if no attempt may begin before another one has ended. While there is no connection, nextAttempt emits an
// EventRetrying for each attempt as soon as it is planned.
func (cl *Client) nextAttempt(ctx context.Context, s *serverSearch) (a *attempt, at time.Time, ok bool) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	now := time.Now()
	cl.dropExpired(now)
	next, at, ok := cl.plan.next(s.once)
	if !ok || ctx.Err() != nil {
		return nil, at, ok
	}
	wait := max(0, at.Sub(now))
	isDisconnected := !cl.established()
	needsEvent := s.reported == s.attempts && s.attempts >= s.quietAttempts // the planned attempt has none yet
	if isDisconnected && needsEvent {
		s.reported++
		cl.emitRetry(next, s.reported, wait, s.lastErrs.Latest())
	}
	if wait > 0 {
		return nil, at, true
	}
	busy := cl.plan.busyAttempts(next.address)
	cl.plan.beginAttempt(next.address, now)
	usual, whenLeft := cl.plan.lateness(next.address)
	if isDisconnected {
		s.attempts++
		s.reported = max(s.reported, s.attempts)
	}
	return &attempt{
		server: next, progressTimeout: progressTimeoutAfter(busy),
		leaveIfInfoLate: !s.once && busy < maxLateInfos, usualLateness: usual, latenessWhenLeft: whenLeft,
		connected: func() {
			cl.mu.Lock()
			defer cl.mu.Unlock()
			cl.plan.tcpConnected()
		},
	}, at, true
}

// progressTimeoutAfter returns the longest time without progress in an attempt to connect. busy is the number of
// previous attempts in a row that the server accepted and did not finish. The timeout doubles with each of them. The
// connection may be waiting in the server's accept queue, and a new one would have to wait there from the beginning.
func progressTimeoutAfter(busy int) time.Duration {
	return min(DefaultAttemptTimeout<<min(busy, 10), maxProgressTimeout)
}

const (
	maxProgressTimeout = 15 * time.Second // the maximum of progressTimeoutAfter
	// maxLateInfos is how often in a row the client leaves a server because of a late INFO. A server that is late every
	// time is slow, and not busy.
	maxLateInfos = 8
)

// connectFirst makes the first connection. Unless KeepTrying is set, it tries each server once.
func (cl *Client) connectFirst(ctx context.Context) (*conn, error) {
	s := cl.newSearch(ctx, nil, 0)
	defer s.cancel()
	cl.mu.Lock()
	s.once, s.quietAttempts, s.lastErrs.Client = !cl.cfg.KeepTrying, cl.plan.len(), cl.cfg.Errors.Client
	cl.mu.Unlock()
	// Owned by this call. Ends when s.connect has received its result.
	go s.run()
	c := s.connect(ctx)
	if c != nil {
		return c, nil
	}
	if ctx.Err() != nil {
		s.lastErrs.Ended = contextError(ctx)
	}
	return nil, &s.lastErrs
}

// connect returns the first connection on which a server has confirmed the subscriptions. It returns nil if the search
// ends without one. The search must be running. ctx limits only the time for the subscriptions. So a server that has
// answered in time is used, even if the context of the search ends meanwhile.
func (s *serverSearch) connect(ctx context.Context) *conn {
	for {
		c := <-s.found
		if c == nil {
			return nil
		}
		isConfirmed := s.client.subscribe(ctx, c)
		if isConfirmed {
			return c
		}
		s.continueAfter(c)
	}
}

// emitRetry emits an EventRetrying for a planned attempt, and adds the attempt to the Status. mu is held.
func (cl *Client) emitRetry(s server, attempt int, wait time.Duration, err error) {
	now := time.Now()
	cl.lastStatus.Attempt, cl.lastStatus.Next = attempt, now.Add(wait)
	cl.events.Emit(connection.Event{Kind: connection.EventRetrying, At: now, Server: s.String(), Attempt: attempt, Next: now.Add(wait), Err: err})
}
