package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"vigil/connection"
	"vigil/internal/humantime"
)

// attempt is one attempt to connect to a server, up to the first PONG.
type attempt struct {
	server
	connected       func()        // called when TCP has connected; may be nil
	progressTimeout time.Duration // the longest time without progress

	// INFO should arrive one round trip after TCP has connected. Any further delay is its lateness: see lateInfo.
	leaveIfInfoLate  bool          // if INFO is late, close the connection before the TLS handshake
	usualLateness    time.Duration // on the last connection to this server that came into use
	latenessWhenLeft time.Duration // on the last connection to this server that was closed because INFO was late
}

// result is a connection, or the reason why the attempt failed.
type result struct {
	*attempt
	conn    *conn
	loss    *connection.Loss
	outcome attemptResult
}

// dnsWait is how long the client waits for a DNS lookup before it tries an address from an earlier one.
const dnsWait = 50 * time.Millisecond

// silentAddressWait is how long dial waits for TCP to connect to the last address, if another address has failed.
const silentAddressWait = parallelDelayConnected

// errNoAddress is the error if the server's name has no address.
var errNoAddress = errors.New("the name has no address")

// errOverdue is the cause of a context that ended because an attempt took too long.
var errOverdue = errors.New("the attempt took too long")

// dial tries to connect to a server, at the addresses of its name. It tries the next address when one has failed, or in
// parallel if one does not answer (RFC 8305). Only a PONG shows that the server is alive: the kernel of a stopped
// process accepts connections, too.
func (cl *Client) dial(ctx context.Context, a *attempt) result {
	var cancel context.CancelFunc
	if timeout := cl.cfg.AttemptTimeout; timeout > 0 {
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, errOverdue)
	} else {
		ctx, cancel = context.WithCancel(ctx)
	}
	results := make(chan result)
	running := 0
	defer func() { // the other attempts are not needed
		cancel()
		for ; running > 0; running-- {
			(<-results).conn.dismiss()
		}
	}()
	untried, lookedUp := cl.lookUp(a.server) // lookedUp is nil if no DNS lookup is running
	if len(untried) > 0 && lookedUp != nil {
		// New addresses are better than old ones, but the DNS server may not answer.
		select {
		case <-lookedUp:
			untried, _ = cl.lookUpResult(a.server)
			lookedUp = nil
		case <-time.After(dnsWait):
		case <-ctx.Done():
		}
	}
	var tried []string
	var furthest result // of the failed attempts, the one that came furthest: it has the highest outcome
	var latestBegan time.Time
	var ticked time.Duration     // since latestBegan, counted in ticks: a pause of this process is at most one tick
	var anyConnected atomic.Bool // TCP has connected to one of the addresses since latestBegan
	tick := time.NewTicker(parallelDelay)
	defer tick.Stop()
	for next := true; ; { // next is true if the next address should be tried now
		if next && len(untried) > 0 {
			address := untried[0]
			untried, tried = untried[1:], append(tried, address)
			running++
			latestBegan, ticked = time.Now(), 0
			anyConnected.Store(false)
			forAddress := *a
			forAddress.connected = func() {
				anyConnected.Store(true)
				if a.connected != nil {
					a.connected()
				}
			}
			// Owned by this call, which receives the result. Ends when the login is confirmed or has failed, at the
			// latest when ctx is done.
			go func() { results <- cl.dialAddress(ctx, &forAddress, address) }()
		}
		if len(tried)+len(untried) == 0 && lookedUp == nil { // the DNS lookup found no address
			_, err := cl.lookUpResult(a.server)
			// The error is that of the lookup. The text about the name server replaces it only after a timeout.
			return cl.failedResult(ctx, a, cmp.Or(err, errNoAddress), notListening, "the name server does not answer", cl.exceededLimit(a))
		}
		allTried, someFailed := len(untried) == 0, furthest.loss != nil
		allEnded := allTried && running == 0
		if allEnded && (lookedUp == nil || someFailed) {
			// Do not wait for a DNS lookup that is still running. The caller retries the addresses that failed, and
			// they may work again before the lookup ends.
			return furthest
		}
		ticks := tick.C
		if allTried && !someFailed {
			ticks = nil // a tick changes nothing: there is no address left to try, and no failure to return
		}
		select {
		case r := <-results:
			running--
			if r.conn != nil {
				cl.preferAddress(a.server, r.conn)
				return r
			}
			if furthest.loss == nil || r.outcome >= furthest.outcome {
				furthest = r
			}
			next = true
		case <-ctx.Done():
			if running == 0 {
				return cl.failedResult(ctx, a, ctx.Err(), noAnswer, "the name server does not answer", cl.exceededLimit(a))
			}
			running--
			return <-results // it comes at once, since ctx is done
		case <-lookedUp:
			lookedUp = nil
			addresses, _ := cl.lookUpResult(a.server)
			for _, address := range addresses {
				if !slices.Contains(tried, address) && !slices.Contains(untried, address) {
					untried = append(untried, address)
				}
			}
			next = running == 0
		case <-ticks:
			delay := parallelDelay
			if anyConnected.Load() {
				delay = parallelDelayConnected
			}
			ticked += parallelDelay
			waited := min(time.Since(latestBegan), ticked)
			next = waited >= delay
			latestIsSilent := !anyConnected.Load() && waited >= silentAddressWait
			if allTried && someFailed && latestIsSilent {
				// Do not wait for the silent address, so that the caller can soon retry the ones that failed.
				return furthest
			}
		}
	}
}

// dialAddress makes an attempt at one address: TCP, INFO, TLS, CONNECT, and a PING, whose PONG confirms the login. If
// it returns a connection, the reader and the writer run, but not the watcher.
func (cl *Client) dialAddress(ctx context.Context, a *attempt, address string) result {
	began := time.Now()
	dialCtx := ctx
	// TCP must connect within progressTimeout. The exception is a custom Config.Dial with an AttemptTimeout: then only
	// ctx limits the dial.
	if cl.cfg.resolves { // the default Dial
		var stop func()
		dialCtx, stop = withTimeoutWhileRunning(ctx, a.progressTimeout)
		defer stop()
	} else if cl.cfg.AttemptTimeout == 0 { // a custom Dial, which may need a context with a deadline
		var cancel context.CancelFunc
		dialCtx, cancel = context.WithTimeoutCause(ctx, a.progressTimeout, errOverdue)
		defer cancel()
	}
	nc, err := cl.open(dialCtx, address)
	if err != nil {
		outcome := notListening
		netErr, ok := errors.AsType[net.Error](err)
		timedOut := dialCtx.Err() != nil || ok && netErr.Timeout()
		if timedOut || unreachable(err) {
			outcome = noAnswer
		}
		limit := a.progressTimeout
		if ctx.Err() != nil {
			limit = cl.exceededLimit(a)
		}
		return cl.failedResult(dialCtx, a, err, outcome, "the address does not answer", limit)
	}
	connected := time.Now()
	c := newConn(cl, nc, a.server)
	c.address = address
	if a.connected != nil {
		a.connected()
	}
	if a.progressTimeout > DefaultAttemptTimeout {
		// The client may wait long for INFO, and sends nothing before it. Without keep-alive, it would not detect that
		// the host was restarted meanwhile.
		defer keepAlive(nc)()
	}
	stop := c.expectProgress(ctx, a.progressTimeout, cl.cfg.AttemptTimeout != 0)
	connect, stage, err := c.prepare(ctx, a, connected, connected.Sub(began))
	if err == nil {
		stage = "INFO came, but no PONG"
		c.noSubs.Store(true)
		// The connection owns both goroutines. They end when close closes the socket. If the attempt fails, dialAddress
		// waits for them; otherwise the function that ends the connection later does.
		c.wg.Go(c.read)
		c.wg.Go(c.write)
		err = c.confirm(func(dst []byte) []byte { return append(dst, connect...) })
	}
	stop()
	if err == nil && !c.isClosed() {
		c.recordTLSVersion()
		return result{attempt: a, conn: c}
	}
	c.fail(err) // no effect if it was closed before
	c.wg.Wait()
	if errors.Is(c.loss.Err, errLateInfo) {
		cl.mu.Lock()
		cl.plan.recordLateInfo(a.address, c.infoLateness)
		cl.mu.Unlock()
	}
	if errors.Is(c.loss.Err, errOverdue) {
		c.loss.Err = fmt.Errorf("%s within %s", stage, humantime.Text(cl.exceededLimit(a)))
	}
	end := attemptEnd{loss: c.loss, took: c.loss.At.Sub(connected), info: c.info != nil, tlsFirst: cl.cfg.TLSFirst}
	return result{attempt: a, loss: c.loss, outcome: end.outcome()}
}

// withTimeoutWhileRunning returns a context that ends with the cause errOverdue after this process has run for timeout.
// A pause of the process does not count: the kernel may have connected meanwhile. The function counts the ticks of a
// ticker, which drops those that it misses. Call stop when the context is no longer needed.
func withTimeoutWhileRunning(parent context.Context, timeout time.Duration) (ctx context.Context, stop func()) {
	const ticks = 8
	ctx, cancel := context.WithCancelCause(parent)
	ended := make(chan struct{})
	// Owned by the caller. Ends with ctx, at the latest when stop is called, which waits for it.
	go func() {
		defer close(ended)
		tick := time.NewTicker(timeout / ticks)
		defer tick.Stop()
		for range ticks {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
		cancel(errOverdue)
	}()
	return ctx, func() { cancel(nil); <-ended }
}

// failedResult returns the result of an attempt that did not connect. If ctx has ended, its cause replaces err.
// After a timeout, the error's text is "<stage> within <limit>", such as "the address does not answer within 2 s".
func (cl *Client) failedResult(ctx context.Context, a *attempt, err error, outcome attemptResult, stage string, limit time.Duration) result {
	loss := &connection.Loss{Cause: connection.CauseOfError(err), Server: a.String(), At: time.Now(), Err: err}
	if ctx.Err() != nil {
		loss.Cause, loss.Err = cl.whyEnded(ctx)
		if errors.Is(loss.Err, errOverdue) {
			loss.Err = fmt.Errorf("%s within %s", stage, humantime.Text(limit))
		}
	}
	return result{attempt: a, loss: loss, outcome: outcome}
}

// exceededLimit returns the limit that an attempt has exceeded: AttemptTimeout if it is set, otherwise the longest time
// without progress.
func (cl *Client) exceededLimit(a *attempt) time.Duration {
	if cl.cfg.AttemptTimeout > 0 {
		return cl.cfg.AttemptTimeout
	}
	return a.progressTimeout
}

// whyEnded returns the cause and the error of an attempt whose context has ended.
func (cl *Client) whyEnded(ctx context.Context) (connection.Cause, error) {
	if cl.ctx.Err() != nil {
		return connection.CauseUser, connection.ErrClosed
	}
	if context.Cause(ctx) == errOverdue {
		return connection.CauseTimeout, errOverdue
	}
	return connection.CauseTimeout, contextError(ctx)
}
