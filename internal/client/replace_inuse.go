package client

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

// attach brings a connection into use, emits the event, and starts its watcher. From now on the writer sends the queued
// messages and all new ones.
func (cl *Client) attach(c *conn, e connection.Event) {
	subs, messages, number := cl.putIntoUse(c, e)
	callRefused(subs, number)
	for _, e := range messages {
		cl.cfg.OnRefused(e, number)
	}
}

// putIntoUse does the work of attach, except the callbacks. It returns the subscriptions and messages whose control
// lines are too long for the server, and the number of the connection.
func (cl *Client) putIntoUse(c *conn, e connection.Event) (subs []refusedSub, messages []*connection.PermissionError, number int64) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.applyInfo(c, c.info)
	cl.maxLine, cl.hasPeers = cl.lineLimits[c.info.ServerID], c.info.Cluster != ""
	cl.dropExpired(c.confirmedAt)
	cl.dropUnsupported(c.confirmedAt)
	messages = cl.dropLongLines(c.confirmedAt)
	subs = cl.subsWithLongLines()
	for _, s := range subs {
		c.notAllowed = append(c.notAllowed, s.err)
	}
	cl.out.clearWaiting()
	cl.conn, cl.next, cl.unconfirmedNow = c, nil, connection.Tally{}
	cl.replyLine.Store(nil)
	c.wakeWriter() // for queued messages
	cl.echo.lost = 0
	cl.away.end()
	cl.probe = nil
	cl.counters.connections.Add(1)
	e.Err, c.notAllowed = errors.Join(c.notAllowed...), nil
	if e.Kind == connection.EventResumed {
		cl.counters.reconnects++
		cl.counters.deaf += e.Deaf()
	}
	cl.plan.markInUse(c.server.address, c.infoLateness)
	cl.lastStatus.Server, cl.lastStatus.ServerName, cl.lastStatus.ServerVersion = c.server.String(), c.info.ServerName, c.info.Version
	cl.lastStatus.TLS = c.tlsVersion
	cl.lastStatus.Attempt, cl.lastStatus.Next = 0, time.Time{}
	cl.setState(connection.StateConnected, c.confirmedAt)
	cl.events.Emit(e) // before the watcher can emit an event; Emit does not block
	// Owned by the connection. Ended by close; the supervisor waits for it with wg.
	c.wg.Go(c.watch)
	return subs, messages, cl.counters.connections.Load()
}

// takeOutOfUse takes a stale connection out of use, but leaves it open. From now on, published messages are queued. It
// returns the messages that were sent on the connection and are not confirmed.
func (cl *Client) takeOutOfUse(c *conn, loss *connection.Loss) connection.Tally {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	c.completeLoss(loss)
	c.stale.Store(loss)
	cl.endUse(c, loss)
	return c.tracker.unconfirmed()
}

// revive brings a stale connection back into use, because data has arrived on it. tries is the number of attempts to
// connect that were made meanwhile. isCovered is true if the second line had all messages.
func (cl *Client) revive(c *conn, loss *connection.Loss, tries int, isCovered bool) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	now := time.Now()
	c.stale.Store(nil)
	// PONGs may still be late. After a silence of 5 s, TCP may need another 5 s until it sends unacknowledged data again.
	c.lenientUntil = now.Add(now.Sub(loss.Evidence.LastHeard) + time.Second)
	cl.dropExpired(now)
	cl.out.clearWaiting()
	cl.plan.markInUse(c.server.address, c.infoLateness)
	cl.lastStatus.Attempt, cl.lastStatus.Next = 0, time.Time{}
	cl.counters.reconnects++
	cl.setState(connection.StateConnected, now)
	c.wakeWriter()
	e := connection.Event{Kind: connection.EventResumed, At: now, Server: loss.Server, Attempt: tries, Loss: loss}
	cl.describe(liveness.Outage{From: c.staleFrom, To: now, IsRevived: true, IsCovered: isCovered}, c, c, &e)
	cl.counters.deaf += e.Deaf()
	cl.events.Emit(e)
}

// describe sets the deaf window and the risks of an EventResumed, for a change from old to next. mu is held.
func (cl *Client) describe(o liveness.Outage, old, next *conn, e *connection.Event) {
	o.Cause, o.HasMoved, o.HasLeft = e.Loss.Cause, next.serverID.ID != old.serverID.ID, old.hasLeft(e.Loss)
	o.IsSameAddress = next.address == old.address
	o.HasPeers = o.HasPeers || old.info.Cluster != "" || next.info.Cluster != ""
	o.HasSubs, o.InGroups = len(cl.subs.bySID) > 0, cl.subs.inGroups > 0
	o.Describe(e)
	e.ConfirmedAtRisk = old.info.Cluster != "" && o.HasMoved && !o.HasLeft && cl.cfg.Resend
}

// detach counts, reports and queues the messages of a connection whose goroutines have ended. Messages that were not
// written completely are queued again, for the next connection. With Resend, so are the unconfirmed ones.
//
// unconfirmed counts the messages that were written and not confirmed, and atRisk has those that KeepUnconfirmed has
// kept. closing is true if the client is being closed.
func (cl *Client) detach(c *conn) (unconfirmed connection.Tally, atRisk []connection.Message, closing bool) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.conn = nil
	cl.plan.recordLoss(c.server.address, cmp.Or(c.stale.Load(), c.loss))
	cl.takeBackReplies(c)
	if c.stale.Load() == nil {
		cl.endUse(c, c.loss)
	}
	unconfirmed = c.tracker.unconfirmed()
	if cl.cfg.Resend {
		if c.current != nil { // without the messages that were not written completely
			unconfirmed = unconfirmed.Minus(c.current.countUnwritten(c.written))
		}
		for _, ch := range slices.Backward(c.unconfirmed.takeUnconfirmed(c.tracker.confirmed)) {
			cl.out.pushFront(ch)
		}
	} else {
		atRisk = c.unconfirmed.unconfirmed(c.tracker.confirmed, c.current, c.written)
		if ch := c.current; ch != nil { // messages that were not written completely are queued again
			ch.keepUnwritten(c.written)
			c.tracker.unsend(ch.tally)
			cl.out.pushFront(ch)
		}
		unconfirmed = c.tracker.unconfirmed()
		cl.unconfirmedTotal, cl.unconfirmedNow = cl.unconfirmedTotal.Plus(unconfirmed), unconfirmed
	}
	cl.out.markWaiting(time.Now())
	return unconfirmed, atRisk, cl.closing
}

// endUse ends the use of a connection: a Flush that waits for a PONG fails, and messages wait for another connection.
// mu is held.
func (cl *Client) endUse(c *conn, loss *connection.Loss) {
	now := time.Now()
	cl.recordReplaced(c)
	cl.interruptedBy = loss
	cl.lastStatus.Loss, cl.lastStatus.LastHeard, cl.lastStatus.RTT = loss, c.LastHeard(), c.tracker.pongs.RTT
	var interrupted error = &connection.InterruptedError{Loss: loss, Client: cl.cfg.Errors.Client}
	if cl.closing {
		interrupted = cl.closedError()
	} else {
		cl.counters.losses.Add(1)
		cl.setState(connection.StateReconnecting, now)
	}
	for i := range c.tracker.waiting {
		p := &c.tracker.waiting[i]
		answerFlush(p.done, interrupted)
		p.done = nil
	}
	for _, p := range cl.out.removePings() {
		if c.hasLeft(loss) && !cl.closing {
			cl.out.addPing(p.done) // all sent messages are confirmed, so the Flush can wait for the next connection
			continue
		}
		answerFlush(p.done, interrupted)
	}
	cl.out.markWaiting(now)
}
