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

// dialer carries out attempts: from the DNS lookup to the PONG that confirms the login. Several attempts may run at the
// same time. The plan decides which ones to make.
type dialer struct {
	client *Client // gets the connections; the dialer only calls its methods
	cfg    *Config
	dns    resolver
}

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
func (d *dialer) dial(ctx context.Context, a *attempt) result {
	var cancel context.CancelFunc
	if timeout := d.cfg.AttemptTimeout; timeout > 0 {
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
	untried, lookedUp := d.dns.lookUp(a.server) // lookedUp is nil if no DNS lookup is running
	if len(untried) > 0 && lookedUp != nil {
		// New addresses are better than old ones, but the DNS server may not answer.
		select {
		case <-lookedUp:
			untried, _ = d.dns.result(a.server)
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
			go func() { results <- d.dialAddress(ctx, &forAddress, address) }()
		}
		if len(tried)+len(untried) == 0 && lookedUp == nil { // the DNS lookup found no address
			_, err := d.dns.result(a.server)
			// The error is that of the lookup. The text about the name server replaces it only after a timeout.
			return d.failedResult(ctx, a, cmp.Or(err, errNoAddress), notListening, "the name server does not answer", d.exceededLimit(a))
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
				d.dns.preferAddress(a.server, r.conn.address)
				return r
			}
			if furthest.loss == nil || r.outcome >= furthest.outcome {
				furthest = r
			}
			next = true
		case <-ctx.Done():
			if running == 0 {
				return d.failedResult(ctx, a, ctx.Err(), noAnswer, "the name server does not answer", d.exceededLimit(a))
			}
			running--
			return <-results // it comes at once, since ctx is done
		case <-lookedUp:
			lookedUp = nil
			addresses, _ := d.dns.result(a.server)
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
func (d *dialer) dialAddress(ctx context.Context, a *attempt, address string) result {
	began := time.Now()
	dialCtx := ctx
	// TCP must connect within progressTimeout. The exception is a custom Config.Dial with an AttemptTimeout: then only
	// ctx limits the dial.
	if d.cfg.resolves { // the default Dial
		var stop func()
		dialCtx, stop = withTimeoutWhileRunning(ctx, a.progressTimeout)
		defer stop()
	} else if d.cfg.AttemptTimeout == 0 { // a custom Dial, which may need a context with a deadline
		var cancel context.CancelFunc
		dialCtx, cancel = context.WithTimeoutCause(ctx, a.progressTimeout, errOverdue)
		defer cancel()
	}
	nc, err := d.open(dialCtx, address)
	if err != nil {
		outcome := notListening
		netErr, ok := errors.AsType[net.Error](err)
		timedOut := dialCtx.Err() != nil || ok && netErr.Timeout()
		if timedOut || unreachable(err) {
			outcome = noAnswer
		}
		limit := a.progressTimeout
		if ctx.Err() != nil {
			limit = d.exceededLimit(a)
		}
		return d.failedResult(dialCtx, a, err, outcome, "the address does not answer", limit)
	}
	connected := time.Now()
	c := newConn(d.client, nc, a.server)
	c.address = address
	if a.connected != nil {
		a.connected()
	}
	if a.progressTimeout > DefaultAttemptTimeout {
		// The client may wait long for INFO, and sends nothing before it. Without keep-alive, it would not detect that
		// the host was restarted meanwhile.
		defer keepAlive(nc)()
	}
	stop := c.expectProgress(ctx, a.progressTimeout, d.cfg.AttemptTimeout != 0)
	connect, stage, err := d.prepare(ctx, c, a, connected, connected.Sub(began))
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
		d.client.recordLateInfo(a.server, c.infoLateness)
	}
	if errors.Is(c.loss.Err, errOverdue) {
		c.loss.Err = fmt.Errorf("%s within %s", stage, humantime.Text(d.exceededLimit(a)))
	}
	end := attemptEnd{loss: c.loss, took: c.loss.At.Sub(connected), info: c.info != nil, tlsFirst: d.cfg.TLSFirst}
	end.usesTLS = d.client.requiresTLS() || end.info && c.info.TLSRequired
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
func (d *dialer) failedResult(ctx context.Context, a *attempt, err error, outcome attemptResult, stage string, limit time.Duration) result {
	loss := &connection.Loss{Cause: connection.CauseOfError(err), Server: a.String(), At: time.Now(), Err: err}
	if ctx.Err() != nil {
		loss.Cause, loss.Err = d.client.whyEnded(ctx)
		if errors.Is(loss.Err, errOverdue) {
			loss.Err = fmt.Errorf("%s within %s", stage, humantime.Text(limit))
		}
	}
	return result{attempt: a, loss: loss, outcome: outcome}
}

// exceededLimit returns the limit that an attempt has exceeded: AttemptTimeout if it is set, otherwise the longest time
// without progress.
func (d *dialer) exceededLimit(a *attempt) time.Duration {
	if d.cfg.AttemptTimeout > 0 {
		return d.cfg.AttemptTimeout
	}
	return a.progressTimeout
}
