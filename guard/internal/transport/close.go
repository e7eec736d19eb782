package transport

import (
	"cmp"
	"errors"
	"time"

	"vigil/connection"
	"vigil/guard/internal/natsprivate"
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
		if !c.client.HasCloseSignal() && c.end.isUnread { // this may be the program's Close
			c.host.AwaitClosedEvent()
		}
		return nil
	}
	c.runForClose(func() {
		c.sendHeldBeforeClose()
		c.finishClose()
	})
	c.AwaitSafeExit()
	return nil
}

// AwaitSafeExit waits until the servers have read the last messages, or the program has got their
// count. Both waits are limited. The nats.Conn must be closed.
func (c *Conn) AwaitSafeExit() {
	unconfirmed := c.AwaitClose()
	if unconfirmed.Messages > 0 {
		c.host.AwaitClosedEvent()
	}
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
	c.confirmFlushed()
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
	c.end.isLeftToClose.Store(true)
	state := liveness.Closing{Stale: c.StaleLoss(), RTT: c.IdleRTT(), TCP: c.TCP()}
	if c.out.isHolding() && !c.HasEnded() {
		state.Dial = liveness.DialForClose(c.Conn, c.Activity, state)
	}
	if state.Stale != nil && !state.LooksPaused(time.Now()) {
		timeout = min(timeout, maxHold)
	}
	limit := time.AfterFunc(timeout, c.endByClose) // the end of the socket ends a blocked write
	defer limit.Stop()
	// This is a loop, because a late startHolding can interrupt the write.
	for c.out.isHolding() && !c.HasEnded() {
		c.release(c.out.isHolding)
	}
}

// AwaitClose waits until the servers have read the last messages, at most until the deadline of
// Close. It returns those that may be lost. The nats.Conn must be closed.
func (c *Conn) AwaitClose() (unconfirmed connection.Tally) {
	if c.hasWrittenSinceLogin() { // nats.go may never close the transport of a failed login
		c.awaitEnd(c.client.beginClose())
	}
	replies := c.client.extras.awaitReplies(c.client.beginClose())
	return c.client.UnconfirmedLocked().Plus(replies)
}

func (c *Conn) awaitEnd(deadline time.Time) {
	select {
	case <-c.end.finished:
	case <-time.After(time.Until(deadline)):
	}
}

// UseForReplies makes the program's Close wait for c, which belongs to an extra connection. The
// host must close that connection after Client.Finish.
func (c *Conn) UseForReplies() {
	if !c.HasEnded() {
		c.client.program().extras.add(c)
	}
}

func (c *Conn) awaitReplies(deadline time.Time) connection.Tally {
	c.awaitEnd(deadline)
	if !c.client.IsClosed() { // nats.go's count needs its lock
		return c.Unconfirmed()
	}
	return c.client.UnconfirmedLocked()
}

// waitBeforeReport returns true if the program ends a working transport, and the host may report
// that as a loss. The host should then count only the messages that the server has not confirmed.
func (c *Conn) waitBeforeReport(loss *connection.Loss) (wait liveness.CloseWait, ok bool) {
	now := time.Now()
	switch {
	case !errors.Is(loss, ErrClosedByNATS):
		return wait, false
	case !c.client.HasCloseSignal(): // right after Connect, this is probably Close
		return liveness.WaitOfClose(now.Add(liveness.MaxCloseWait)), true
	case c.client.IsClosed():
		return wait, false
	case !liveness.IsKernelSocket(c.Conn): // in virtual time, a wait with nats.go's lock never ends
		return wait, false
	}
	// After an error, nats.go changes its status before it closes the transport. ForceReconnect
	// does it afterwards.
	return liveness.WaitOfReconnect(now), natsprivate.IsConnectedLocked(c.client.Conn())
}

// prepareLastPingLocked is called after the last write of nats.go's Close.
func (c *Conn) prepareLastPingLocked(flushes *natsprivate.Flushes, maxUnanswered int) {
	nc := c.client.Conn()
	// After an -ERR, nats.go's reader itself calls Close, and cannot read a PONG.
	mayLackReader := natsprivate.HasFatalErrorLocked(nc) && !c.Activity.InRead.Load()
	if c.HasEnded() || mayLackReader {
		return
	}
	c.confirmFlushed()
	stream := natsprivate.StreamLocked(nc)
	if stream == nil || !c.mayHaveUnreadMessages() {
		return
	}
	p := new(lastPing)
	c.end.lastPing.Store(p)
	p.encodeLocked(stream, flushes, maxUnanswered)
}

// linger ends the socket, and waits if the server may still have published messages to read.
// nats.go must hold its lock, or be closed.
func (c *Conn) linger(wait liveness.CloseWait) {
	c.confirmFlushed()
	state := c.closing()
	// After a part of a message, the PING would become the rest of its payload.
	if p := c.end.lastPing.Load(); p != nil && c.out.hasSentAll() && state.Linger(time.Now()) > 0 {
		natsprivate.AfterReader(c.client.Conn(), c.end.failRead) // TLS ends without a failed Read
		pong := p.send(c.Socket)
		isAnswered := wait.Await(c.Socket, &state, pong, c.end.readFailed)
		if isAnswered {
			c.confirmAll()
			state.HasUnconfirmed = false
		}
		wait = liveness.CloseWait{}
	}
	liveness.Finish(c.Socket, state, wait)
	c.end.isUnread = state.HasUnconfirmed
}

func (c *Conn) closing() liveness.Closing {
	return liveness.Closing{
		Stale:          c.StaleLoss(),
		Asked:          c.pings.summary().asked,
		RTT:            c.IdleRTT(),
		TCP:            c.TCP(),
		HasUnconfirmed: c.mayHaveUnreadMessages(),
		HasSentEnd:     !c.IsPlain() && c.end.lastPing.Load() == nil,
	}
}

func (c *Conn) mayHaveUnreadMessages() bool {
	switch {
	case !c.hasWrittenSinceLogin():
		return false
	case c.client.Conn() == nil:
		return c.Unconfirmed().Bytes > 0
	}
	return c.client.pendingLocked().Messages > 0
}

// confirmFlushed applies the program's last Flush. nats.go must hold its lock, or be closed.
func (c *Conn) confirmFlushed() {
	flushed := c.pings.flushes.confirmed.Load()
	if flushed == nil || flushed.Messages <= c.client.confirmed.Load().Messages {
		return
	}
	c.client.confirmed.Store(flushed)
	if c.client.pendingLocked().Messages == 0 {
		c.confirmAll()
	}
}

// confirmAll is called when the server has read all that the socket has accepted.
func (c *Conn) confirmAll() {
	if !c.out.hasSentAll() {
		return
	}
	c.out.published.confirmAll()
	c.pings.confirmBytes(c.out.bytes.Load())
	c.client.clearPendingLocked()
}
