package transport

import (
	"cmp"
	"context"
	"errors"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

// ErrClosedByNATS is the error of the loss if Close ends a transport.
var ErrClosedByNATS = errors.New(
	"nats.go has closed the connection; its own handlers get the reason")

// Close is called by nats.go: the program closes the connection, or nats.go has found an error.
func (c *Conn) Close() error {
	// A stale transport may work again, and nats.go may drain and close it before the watcher
	// detects that.
	if c.hasRecovered() {
		c.host.OnAlive(c)
	}
	if !c.client.IsClosed() {
		c.finishClose()
		return nil
	}
	c.runForClose(func() {
		c.sendHeldBeforeClose()
		c.finishClose()
	})
	return nil
}

func (c *Conn) hasRecovered() bool {
	loss := c.StaleLoss()
	return loss != nil && !c.HasEnded() && liveness.IsAlive(c.Activity, loss, c.TCP(), time.Now())
}

func (c *Conn) endByClose() {
	c.End(&connection.Loss{Cause: connection.CauseUnknown, Err: ErrClosedByNATS})
}

func (c *Conn) finishClose() {
	c.endByClose()
	c.keepUnflushed() // after End, which ends a write that holds the lock of the held data
	c.host.OnClose(c)
	c.end.allowReport()
}

// runForClose calls f, and waits at most until the deadline of Close. After that, f continues, so
// that a paused server can still get the published messages while the process runs.
func (c *Conn) runForClose(f func()) {
	deadline := c.client.beginClose()
	done := make(chan struct{})
	// May outlive the program's Close. Ends with f.
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-time.After(time.Until(deadline)):
	}
}

// sendHeldBeforeClose writes the held data to the socket, because there is no next transport. If
// the socket is full, it waits as long as a write of nats.go would, but only for maxHold if the
// server's machine seems to be gone.
func (c *Conn) sendHeldBeforeClose() {
	timeout := cmp.Or(c.client.cfg.Options.FlusherTimeout, time.Minute)
	if loss := c.StaleLoss(); loss != nil && !liveness.MayBePaused(loss, loss.TCP) {
		timeout = min(timeout, maxHold)
	}
	c.end.isLeftToClose.Store(true)
	limit := time.AfterFunc(timeout, c.endByClose) // the end of the socket ends a blocked write
	defer limit.Stop()
	// This is a loop, because a late startHolding can interrupt the write.
	for c.out.isHolding() && !c.HasEnded() {
		c.release(c.out.isHolding)
	}
}

// linger half-closes the socket if the server is late, and may still have published messages to
// read. It waits for a paused server, because the end of the process would close the socket.
//
// A server that is cut off gets an ordinary close, and EventClosed reports the messages. Its host
// is probably gone, so a half-closed socket would outlive Close by 2 minutes.
func (c *Conn) linger() {
	state := c.closing()
	now := time.Now()
	switch {
	case !state.IsLate(now), !c.hasUnconfirmedAtClose(): // an ordinary close loses nothing
	case state.LooksPaused(now):
		drain := liveness.HalfClose(c.Conn)
		c.runForClose(func() { drain(context.Background()) })
	case !state.TCP.Known: // the server may as well be dead
		drain := liveness.HalfClose(c.Conn)
		// May outlive the program's Close. Ends when the server closes the socket, or after 2
		// minutes.
		go drain(context.Background())
	}
}

// IsLate reports whether c is stale, or its server is so late with a PONG that Close suspects a
// pause.
func (c *Conn) IsLate(now time.Time) bool { return c.closing().IsLate(now) }

func (c *Conn) closing() liveness.Closing {
	return liveness.Closing{
		Stale: c.StaleLoss(),
		Asked: c.pings.summary().asked,
		RTT:   c.IdleRTT(),
		TCP:   c.TCP(),
	}
}

func (c *Conn) hasUnconfirmedAtClose() bool {
	// The messages of a blocked write are counted only when it returns.
	isWriteUnfinished := c.end.isLeftToClose.Load() && c.out.isHolding()
	if isWriteUnfinished {
		return true
	}
	// A plain transport has its own count. That of nats.go needs its lock until this nats.Conn is
	// closed, and an extra connection may still be open after the program's Close.
	if c.IsPlain() || !c.client.IsClosed() {
		return c.Unconfirmed().Bytes > 0
	}
	return c.client.UnconfirmedLocked().Messages > 0
}
