package guard

import (
	"cmp"
	"context"
	"time"

	"vigil/connection"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/takeback"
)

// closeSocket closes the transport. A server that may be paused gets a half-close, so that it still reads the published
// messages when it continues. One that is cut off gets a reset, so that they do not arrive after newer ones.
func (c *conn) closeSocket(cause connection.Cause) {
	switch g := c.guard.root(); {
	case g.isClosedForGood():
		if c.mayBeReadLater() {
			c.linger()
		}
	case liveness.MayBePaused(cause):
		g.goUntilClosed(liveness.HalfClose(c.Conn))
	case c.mustReset(cause):
		g.goUntilClosed(liveness.Reset(c.Conn))
	}
	// Close the socket first. If the program's dialer has returned a TLS connection, its Close sends an alert, and
	// could block because the socket is full.
	liveness.Below(c.Conn).Close()
	c.Conn.Close()
}

// mustReset reports whether the end of c must discard the data in its socket. Without a next connection, no newer message
// can overtake it.
func (c *conn) mustReset(cause connection.Cause) bool {
	g := c.guard.root()
	return liveness.IsCutOff(cause) && g.hooks.options.AllowReconnect && !g.isDraining() && !g.isClosedForGood()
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

// mayBeReadLater reports whether the server looks paused, and may still have published messages to read.
func (c *conn) mayBeReadLater() bool {
	_, asked := c.pingState()
	isLate := !asked.IsZero() && time.Since(asked) > c.idleRTT()+slowWrite
	tcp := liveness.TCPInfo(c.Conn, c.Activity)
	isUnanswered := tcp.Unacked > 0 && tcp.Backoff > 0 && !tcp.ZeroWindow
	looksPaused := isLate && tcp.Known && !isUnanswered
	if s := c.stale.Load(); s != nil {
		looksPaused = liveness.MayBePaused(s.loss.Cause)
	}
	return looksPaused && c.unconfirmed().Bytes > 0
}

// maxLinger is how long Close waits for a paused server.
const maxLinger = lines.DefaultPausedWait

// linger half-closes the socket, and waits until the server has read it. On a closed socket, the PONG for the guard's PING
// would cause a reset, which discards the messages after that PING. The end of the process closes the socket, too.
func (c *conn) linger() {
	drain := liveness.HalfClose(c.Conn)
	drained := make(chan struct{})
	// May outlive the program's Close. Ends when the server closes the socket, or after 2 minutes.
	go func() {
		defer close(drained)
		drain(context.Background())
	}()
	select {
	case <-drained:
	case <-time.After(maxLinger):
	}
}

// sendHeldBeforeClose writes the held data to the socket, because there is no next connection. If the socket is full, it
// waits as long as a write of nats.go would, but only for maxHold if the server's machine seems to be gone.
func (c *conn) sendHeldBeforeClose() {
	timeout := cmp.Or(c.guard.hooks.options.FlusherTimeout, time.Minute)
	if s := c.stale.Load(); s != nil && !liveness.MayBePaused(s.loss.Cause) {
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
func (c *conn) takeBack(cause connection.Cause) (count connection.Tally, err error) {
	switch {
	case liveness.MayBePaused(cause):
		return count, takeback.ErrAcknowledged
	case !c.mustReset(cause):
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
