package transport

import (
	"context"
	"time"
)

// Pong is an answer to a PING of the guard.
type Pong struct {
	At                time.Time
	MayHaveNewServers bool // nats.go's list of servers may have changed
}

// SendPing makes nats.go send a PING, unless an earlier one still waits for nats.go's lock, or
// maxPings are unanswered. It does nothing before Watch, which sends the first one.
func (c *Conn) SendPing() {
	if !c.IsWatched() {
		return
	}
	p := c.pings.add(time.Now())
	if p == nil {
		return
	}
	c.out.published.expectPing(&p.socketCount)
	select {
	case c.pings.toPinger <- p:
	default: // the pinger still waits for a PONG
		// Owned by the transport. Ends when the PONG arrives, or when the transport has ended and
		// no write holds nats.go's lock.
		go c.exchangePing(p)
	}
}

// runPinger sends one PING at a time. A new goroutine for each would have to grow its stack, which
// takes a tenth of the CPU time of an idle transport.
func (c *Conn) runPinger() {
	for {
		select {
		case p := <-c.pings.toPinger:
			c.exchangePing(p)
		case <-c.Done():
			return
		}
	}
}

func (c *Conn) exchangePing(p *ping) {
	nc := c.client.Conn()
	stats := nc.Stats()
	c.pings.setNATSCount(p, publishedOf(&stats))
	err := nc.FlushWithContext(&pingContext{conn: c, ping: p})
	if c.HasEnded() { // Unconfirmed needs the PINGs that were unanswered at the end
		return
	}
	if err != nil {
		c.pings.abandon(p)
		return
	}
	pong := Pong{At: time.Now()}
	c.confirm(p, pong.At)
	pong.MayHaveNewServers = c.pings.countPong(c.Activity.Received.Load())
	c.host.OnPong(c, pong)
}

// confirm records that the server has all data before p. The lock keeps an older PONG from
// overwriting a newer one.
func (c *Conn) confirm(p *ping, now time.Time) {
	c.pings.mu.Lock()
	defer c.pings.mu.Unlock()
	if c.HasEnded() { // the host may have read the counts already
		return
	}
	isNew := c.pings.markAnsweredLocked(p, c.Activity, now)
	if isNew {
		c.out.published.confirm(&p.socketCount)
		c.client.confirmed.Store(&p.natsCount)
		c.peer.addPong(p.sent, now)
	}
}

// pingContext records when a PING was written. FlushWithContext calls Done on its context after it
// has written the PING, just before it waits for the PONG.
type pingContext struct {
	conn *Conn
	ping *ping
}

var _ context.Context = (*pingContext)(nil)

// Deadline returns a time far in the future, because nats.go requires a deadline.
func (ctx *pingContext) Deadline() (time.Time, bool) { return time.Now().Add(24 * time.Hour), true }

// Done returns a channel that is closed when the transport ends.
func (ctx *pingContext) Done() <-chan struct{} {
	c := ctx.conn
	c.pings.markWritten(ctx.ping, c.out.bytes.Load(), time.Now())
	return c.Done()
}

// Err returns the loss that ended the wait.
func (ctx *pingContext) Err() error {
	if loss := ctx.conn.EndLoss(); loss != nil {
		return loss
	}
	return nil
}

// Value returns nil: a pingContext has no values.
func (ctx *pingContext) Value(any) any { return nil }
