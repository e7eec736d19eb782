package guard

import (
	"cmp"
	"context"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/takeback"
)

// closeSocket closes the transport. A server that may be paused gets a half-close, so that it still reads the published
// messages when it continues. One that is cut off gets a reset, so that they do not arrive after newer ones.
func (c *conn) closeSocket(loss *connection.Loss) {
	switch g := c.guard.root(); {
	case g.isClosedForGood():
		c.linger()
	case liveness.MayBePaused(loss):
		g.goUntilClosed(liveness.HalfClose(c.Conn))
	case c.mustReset(loss):
		g.goUntilClosed(liveness.Reset(c.Conn))
	}
	// Close the socket first. If the program's dialer has returned a TLS connection, its Close sends an alert, and
	// could block because the socket is full.
	liveness.Below(c.Conn).Close()
	c.Conn.Close()
}

// mustReset reports whether the end of c must discard the data in its socket. Without a next connection, no newer message
// can overtake it.
func (c *conn) mustReset(loss *connection.Loss) bool {
	g := c.guard.root()
	return liveness.IsCutOff(loss) && g.hooks.options.AllowReconnect && !g.isDraining() && !g.isClosedForGood()
}

// goUntilClosed calls f in a goroutine. Its context ends with the program's connection.
func (g *guard) goUntilClosed(f func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		f(ctx)
	}()
	go func() {
		select {
		case <-g.closed:
			cancel()
		case <-ctx.Done():
		}
	}()
}

// linger half-closes the socket if the server is late, and may still have published messages to read. It waits for a paused
// server, because the end of the process would close the socket: see liveness.MaxCloseWait.
func (c *conn) linger() {
	state := c.closing()
	now := time.Now()
	looksPaused := state.LooksPaused(now)
	mayBePaused := looksPaused || state.IsLate(now) && !state.TCP.Known
	if !mayBePaused || !c.hasUnconfirmedMessages() {
		return
	}
	drain := liveness.HalfClose(c.Conn)
	drained := make(chan struct{})
	// May outlive the program's Close. Ends when the server closes the socket, or after 2 minutes.
	go func() {
		defer close(drained)
		drain(context.Background())
	}()
	if !looksPaused {
		return
	}
	select {
	case <-drained:
	case <-time.After(liveness.MaxCloseWait):
	}
}

func (c *conn) closing() liveness.Closing {
	state := liveness.Closing{RTT: c.idleRTT(), TCP: liveness.TCPInfo(c.Conn, c.Activity)}
	_, state.Asked = c.pingState()
	if s := c.stale.Load(); s != nil {
		state.Stale = s.loss
	}
	return state
}

// hasUnconfirmedMessages is for a connection that is closed for good. nats.go's count does not change any more then.
func (c *conn) hasUnconfirmedMessages() bool {
	g := c.guard
	if c.plain.Load() || !g.isClosedForGood() { // an extra connection may still be open
		return c.unconfirmed().Bytes > 0
	}
	return outCountLocked(g.nc).since(*g.confirmed.Load()).Messages > 0
}

// closeForGood sends the held data, and closes the connection. The program waits for at most liveness.MaxCloseWait. After
// that, a paused server can still get the data while the process runs.
func (c *conn) closeForGood() {
	closed := make(chan struct{})
	// May outlive the program's Close. Ends after nats.FlusherTimeout and liveness.MaxCloseWait at the latest.
	go func() {
		defer close(closed)
		c.sendHeldBeforeClose()
		c.finishClose()
	}()
	select {
	case <-closed:
	case <-time.After(liveness.MaxCloseWait):
	}
}

// sendHeldBeforeClose writes the held data to the socket, because there is no next connection. If the socket is full, it
// waits as long as a write of nats.go would, but only for maxHold if the server's machine seems to be gone.
func (c *conn) sendHeldBeforeClose() {
	timeout := cmp.Or(c.guard.hooks.options.FlusherTimeout, time.Minute)
	if s := c.stale.Load(); s != nil && !liveness.MayBePaused(s.loss) {
		timeout = min(timeout, maxHold)
	}
	deadline := time.Now().Add(timeout)
	for c.holding.Load() && !c.hasEnded() && time.Now().Before(deadline) { // a late startHolding can interrupt the write
		_ = c.Conn.SetWriteDeadline(deadline) // for a release that is in progress
		c.release(deadline)
	}
}

// takeBack is called when a stale connection ends. It does nothing unless another connection can send the messages. A
// paused server keeps its half-close: after a reset, it would discard the messages that it has not read. err is for
// Event.TakeBackErr.
func (c *conn) takeBack(loss *connection.Loss) (count connection.Tally, err error) {
	switch {
	case liveness.MayBePaused(loss):
		return count, takeback.ErrAcknowledged
	case !c.mustReset(loss):
		return count, nil
	case !c.plain.Load():
		return count, errHidden
	case !c.canResend():
		return count, takeback.ErrNoBuffer
	}
	return c.published.takeBack(c.Conn)
}

// canResend reports whether the messages of c can be sent on the next connection.
func (c *conn) canResend() bool {
	o := c.guard.hooks.options
	return o.AllowReconnect && o.ReconnectBufSize >= 0 && c.plain.Load() && !c.guard.isDraining()
}
