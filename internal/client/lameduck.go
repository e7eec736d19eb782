package client

import (
	"cmp"
	"fmt"
	"time"

	"vigil/connection"
	"vigil/internal/humantime"
	"vigil/internal/wire"
)

// When a server enters lame duck mode, the client moves to another one without missing a message:
//
//	old server   ──messages────────────────────────────── UNSUB, PING ── PONG
//	                              │ overlap │                              │
//	new server   ── SUB, PING ── PONG (messages are held) ─────────────── PING ── PONG (and then delivered)
//
// Both servers have the subscriptions for a while. The new server's first PONG shows that it has them, but not that the
// other servers of its cluster know about them. So the client waits for a time, the overlap, before it unsubscribes at
// the old server. It holds the messages of the new connection until all messages of the old one have arrived.
//
// During the overlap, most messages arrive on both connections. So the client drops a held message if the old
// connection has delivered one with the same content. Each delivered message cancels only one held message.
//
// The old connection may also have delivered a message just before the overlap, whose copy arrives a little later.
// Such a copy is expected only in the first half of the overlap. A message with the same content that arrives after
// that counts as a new one.
//
// A copy that arrives after the held messages were delivered is not detected: that message is delivered twice.
//
// A message for a queue group goes to only one member, so there are no copies. Such a message can get lost: nats-server
// may drop it if it arrives from another server for a member that has just left.

// moveSpread is the time over which the clients of a server in lame duck mode leave it. The server informs all of
// them at once. nats-server then serves them for another 10 s by default.
const moveSpread = time.Second / 2

// move subscribes on next while c still delivers, and then closes c. The server of c is in lame duck mode. move returns
// false if next ends before it has all subscriptions.
func (cl *Client) move(c, next *conn) bool {
	next.held.enabled.Store(true)
	if !cl.subscribe(cl.ctx, next) {
		cl.keepForQueueGroups(c, next)
		return false
	}
	c.delivered.Load().phase.Store(sinceOverlap)
	c.pause(overlap / 2)
	next.held.markHalf()
	c.pause(overlap / 2)
	// After this PONG, subscriptions that were made or ended during the overlap are in effect on next, too.
	if !cl.confirmInTime(cl.ctx, next, nil) {
		cl.keepForQueueGroups(c, next)
		c.delivered.Store(newDelivered()) // count from the beginning for the next server
		return false
	}
	if !c.isClosed() {
		cl.unsubscribeAll(c)
		cl.awaitEnd(c)
	}
	return true
}

// pause waits for d, or until the connection or the client ends.
func (c *conn) pause(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-c.closed:
	case <-c.client.ctx.Done():
	}
}

// awaitEnd waits until the old connection has ended, which is when the PONG after the UNSUBs arrives. The server sends
// all messages for the client before that PONG. If nothing arrives for a while, awaitEnd closes the connection.
func (cl *Client) awaitEnd(c *conn) {
	began := time.Now()
	timeout := time.NewTicker(cmp.Or(cl.cfg.AttemptTimeout, DefaultAttemptTimeout))
	defer timeout.Stop()
	for before := cl.exchangeCount(c); ; {
		select {
		case <-c.closed:
			return
		case <-cl.ctx.Done():
			return
		case loss := <-c.health:
			if loss != nil {
				c.close(loss)
			}
		case <-timeout.C:
			now := cl.exchangeCount(c)
			isStuck := now == before && !c.Busy.Load()
			if isStuck || time.Since(began) >= maxLeaving {
				c.close(&connection.Loss{Cause: connection.CauseTimeout, Err: fmt.Errorf("server in lame duck mode did not confirm UNSUB: no PONG for %s", humantime.Text(time.Since(began)))})
			}
			before = now
		}
	}
}

// maxLeaving limits awaitEnd, since published messages are queued meanwhile.
const maxLeaving = 20 * time.Second

// exchangeCount returns a number that grows when a message arrives, or when one sent on c is confirmed.
func (cl *Client) exchangeCount(c *conn) int64 {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.counters.inMessages.Load() + c.tracker.confirmed.Messages
}

// unsubscribeAll sends an UNSUB for each subscription on c, and then a PING. The reader closes c when the PONG arrives.
// That PONG also confirms all messages that the client has published on c.
func (cl *Client) unsubscribeAll(c *conn) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.conn == c {
		c.leaving = true
		c.enqueue(cl.subs.appendUnsubs)
		c.requestPing()
	}
}

// finishMove waits until next has received all messages that its server had sent, and delivers them. It returns the
// deaf window, in which messages may have been missed. ok is false if next has ended as well. Then only the start of
// the window is known.
func (cl *Client) finishMove(c, next *conn) (deafFrom, deafTo time.Time, ok bool) {
	deafFrom, subscribed := c.deafFrom(), next.confirmedAt
	ok = cl.confirmInTime(cl.ctx, next, nil)
	leftCleanly := c.loss.Cause == connection.CauseLameDuck // the PONG after the UNSUBs has arrived on c
	switch {
	case ok && leftCleanly: // nothing was missed: the window is empty
		deafFrom, deafTo = subscribed, subscribed
	case ok:
		// c ended before the move was complete, perhaps before the whole cluster knew the new subscriptions. So the
		// window lasts until the end of c. It begins at the last answered PING on c, or when next was subscribed, if
		// that was earlier.
		deafFrom, deafTo = earliest(deafFrom, subscribed, c.tracker.pongs.PingSent), c.loss.At
	case leftCleanly: // c has delivered everything, but next has ended
		deafFrom = next.deafFrom()
	default: // both connections have failed
		deafFrom = earliest(deafFrom, next.deafFrom())
	}
	next.confirmedAt = next.LastHeard() // next comes into use only now: this is the time in its EventResumed
	cl.deliverHeld(next, c)
	return deafFrom, deafTo, ok
}

// earliest returns the earliest of several times.
func earliest(t time.Time, others ...time.Time) time.Time {
	for _, o := range others {
		if o.Before(t) {
			t = o
		}
	}
	return t
}

// keepForQueueGroups keeps the messages for queue groups that were held on dead, a connection that ended during the
// move. The server has sent them to no other member. All other messages also arrive on c.
func (cl *Client) keepForQueueGroups(c, dead *conn) {
	for _, m := range dead.held.messages {
		if cl.inQueueGroup(m.op.SID) {
			c.forQueueGroups = append(c.forQueueGroups, m)
		}
	}
}

// deliverForQueueGroups delivers the messages that keepForQueueGroups has kept. The reader of c has ended, and the
// reader of the next connection does not deliver yet.
func (cl *Client) deliverForQueueGroups(c *conn) {
	if len(c.forQueueGroups) == 0 {
		return
	}
	var cache subCache
	for i := range c.forQueueGroups {
		c.deliver(&c.forQueueGroups[i].op, &cache)
	}
	cache.addDelivered()
	cl.counters.inMessages.Add(int64(len(c.forQueueGroups)))
	cl.cfg.AfterRead()
	c.forQueueGroups = nil
}

// isLameDuckToo reports whether the client would move from old, whose server is in lame duck mode, to the same server
// or to another one in that mode. It returns false if old is nil or closed: then any server is better than none.
func (c *conn) isLameDuckToo(old *conn) bool {
	if old == nil || !old.inLameDuck.Load() || old.isClosed() {
		return false
	}
	c.client.mu.Lock()
	defer c.client.mu.Unlock()
	return c.info.LameDuck || c.server.address == old.server.address && c.serverID.ID == old.serverID.ID
}

// deliverHeld delivers the held messages of next, except copies of messages that old has delivered. From then on,
// messages that arrive on next are delivered at once.
func (cl *Client) deliverHeld(next, old *conn) {
	var cache subCache
	messages := int64(0)
	deliverUnlessCopy := func(op *wire.Op, firstHalf bool) {
		if cl.inQueueGroup(op.SID) || !old.delivered.Load().removeCopy(op, firstHalf) {
			messages++
			next.deliver(op, &cache)
		}
	}
	afterLast := func() {
		cache.addDelivered()
		if messages > 0 {
			cl.counters.inMessages.Add(messages)
			cl.cfg.AfterRead()
		}
	}
	next.held.release(deliverUnlessCopy, afterLast)
}

// inQueueGroup reports whether a subscription is a member of a queue group.
func (cl *Client) inQueueGroup(sid []byte) bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	s := cl.subs.bySID[string(sid)]
	return s != nil && s.queue != ""
}
