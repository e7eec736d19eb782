package guard

import (
	"cmp"
	"context"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

// closeSocket closes the transport. A server that may be paused gets a half-close, so that it still reads the published
// messages when it continues.
func (c *conn) closeSocket(cause connection.Cause) {
	switch g := c.guard.root(); {
	case g.isClosedForGood():
		if c.mayBeReadLater() {
			c.linger()
		}
	case liveness.MayBePaused(cause):
		g.goUntilClosed(liveness.HalfClose(c.Conn))
	}
	// Close the socket first. If the program's dialer has returned a TLS connection, its Close sends an alert, and
	// could block because the socket is full.
	liveness.Below(c.Conn).Close()
	c.Conn.Close()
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

// mayBeReadLater reports whether the server is late with a PONG, and may still have published messages to read.
func (c *conn) mayBeReadLater() bool {
	_, asked := c.pingState()
	isLate := !asked.IsZero() && time.Since(asked) > c.idleRTT()+slowWrite
	if s := c.stale.Load(); s != nil {
		isLate = liveness.MayBePaused(s.loss.Cause)
	}
	return isLate && c.unconfirmed().Bytes > 0
}

// linger half-closes the socket. On a closed one, the PONG for the guard's PING would cause a reset, which discards the
// messages after that PING.
func (c *conn) linger() {
	drain := liveness.HalfClose(c.Conn)
	// Outlives the program's Close. Ends when the server closes the socket, or after 2 minutes.
	go drain(context.Background())
}

// sendHeldBeforeClose writes the held data to the socket, because there is no next connection. If the socket is full, it
// waits as long as a write of nats.go would, but only for maxHold if the server's machine seems to be gone.
func (c *conn) sendHeldBeforeClose() {
	timeout := cmp.Or(c.guard.hooks.options.FlusherTimeout, time.Minute)
	if s := c.stale.Load(); s != nil && !kernelAcknowledges(s.loss.Cause) {
		timeout = min(timeout, maxHold)
	}
	deadline := time.Now().Add(timeout)
	for c.holding.Load() && !c.hasEnded() && time.Now().Before(deadline) { // a late startHolding can interrupt the write
		_ = c.Conn.SetWriteDeadline(deadline) // for a release that is in progress
		c.release(deadline)
	}
}

// takeBack is called when a stale connection ends. It does nothing unless another connection can send the messages. A
// paused server keeps its half-close: after a reset, it would discard the messages that it has not read.
func (c *conn) takeBack(cause connection.Cause) connection.Tally {
	if liveness.MayBePaused(cause) || !c.canResend() || c.guard.isClosedForGood() {
		return connection.Tally{}
	}
	count := c.published.takeBack()
	if count.Messages > 0 {
		c.guard.goUntilClosed(c.published.log.RepeatReset)
	}
	return count
}

// canResend reports whether the messages of c can be sent on the next connection.
func (c *conn) canResend() bool {
	o := c.guard.hooks.options
	return o.AllowReconnect && o.ReconnectBufSize >= 0 && c.plain.Load() && !c.guard.isDraining()
}
