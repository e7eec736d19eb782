package guard

import (
	"context"
	"slices"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/client/liveness"
)

// sendPing makes nats.go send a PING, unless an earlier one still waits for nats.go's lock.
func (c *conn) sendPing() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pingWaits || len(c.pings) >= maxPings {
		return
	}
	c.pingWaits = true
	now := time.Now()
	p := &ping{requested: now, sent: now}
	c.pings = append(c.pings, p)
	c.published.expectPing(&p.before)
	// Owned by the connection. Ends when the PONG arrives, or when the connection has ended and no write holds
	// nats.go's lock.
	go func() {
		c.pingCounted(p, outCountOf(c.guard.nc))
		err := c.guard.nc.FlushWithContext(&pingContext{c, p})
		answered := err == nil && !c.hasEnded()
		c.pingAnswered(p, answered)
		switch {
		case answered && c.mayHaveNewServers():
			c.guard.learnServers(c)
			c.guard.refreshDrops()
		case answered:
			c.postponeCheck()
			if c.guard.merger.Load() != nil { // a refusal must be known before its subscription counts as protected
				c.guard.rehookErrors(c.guard.nc)
			}
		}
	}()
}

// hasSentPing reports whether the socket has accepted a PING since data was last read.
func (c *conn) hasSentPing() bool {
	heard, sent := c.Activity.LastHeard(), c.Activity.Sent.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.pings, func(p *ping) bool { return p.end != 0 && p.end <= sent && p.sent.After(heard) })
}

// mayHaveNewServers is called after each PONG. It reports whether an INFO may have changed nats.go's list of servers:
// that takes more bytes than a PONG has. It looks back two PONGs, because nats.go may not have parsed an INFO yet that
// it has read together with the last one. The program can also change the list, with SetServerPool, so every fourth
// PONG counts.
func (c *conn) mayHaveNewServers() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	received, before := c.Activity.Received.Load(), c.receivedAtPongs[0]
	c.receivedAtPongs = [2]int64{c.receivedAtPongs[1], received}
	c.numPongs++
	return received-before > 2*maxPingSize || c.numPongs%4 == 0
}

// postponeCheck is called after a PONG on an idle connection. If no other PING is unanswered, the watcher has nothing
// to do until the next one is due.
func (c *conn) postponeCheck() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pings) == 0 && c.watcher.Postpone() {
		c.evidence = heartbeat.Evidence{LastHeard: c.Activity.LastHeard()} // Status must not show an unanswered PING
	}
}

// pingContext is the context for FlushWithContext, which sends one PING and waits for the PONG. FlushWithContext
// calls Done after it has written the PING, just before it waits. So Done can record when the PING was sent.
type pingContext struct {
	conn *conn
	ping *ping
}

var _ context.Context = (*pingContext)(nil)

// Deadline returns a time far in the future, because nats.go requires a deadline. The wait ends only when the PONG
// arrives or the connection ends.
func (ctx *pingContext) Deadline() (time.Time, bool) { return time.Now().Add(24 * time.Hour), true }

// Done is called when the PING was written. The channel is closed when the connection ends.
func (ctx *pingContext) Done() <-chan struct{} {
	ctx.conn.pingWritten(ctx.ping)
	return ctx.conn.ended
}

// Err returns the loss that ended the wait.
func (ctx *pingContext) Err() error {
	if ctx.conn.hasEnded() {
		return ctx.conn.loss
	}
	return nil
}

// Value returns nil: a pingContext has no values.
func (ctx *pingContext) Value(any) any { return nil }

func (c *conn) pingCounted(p *ping, published outCount) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.published = published
}

// pingWritten records when the PING was written, and how many bytes nats.go has written up to its end.
func (c *conn) pingWritten(p *ping) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.end == 0 {
		p.sent, p.end = time.Now(), c.writtenBytes.Load()
		c.lastPing, c.pingWaits = p.sent, false
	}
}

// pingAnswered removes a PING from pings. If answered is true, its PONG has arrived, and so have the PONGs to all
// earlier PINGs. If it is false, the PONG will not arrive.
func (c *conn) pingAnswered(p *ping, answered bool) {
	now := time.Now()
	c.mu.Lock()
	if c.hasEnded() { // keep pings as it is: unconfirmed needs the number of unanswered PINGs
		c.mu.Unlock()
		return
	}
	if p.end == 0 {
		c.pingWaits = false
	}
	for i, waiting := range c.pings {
		if waiting != p {
			continue
		}
		if answered {
			if heard := c.Activity.LastHeard(); heard.Before(p.sent) { // the PONG arrived before nats.go called Done, which set p.sent
				p.sent = heard
			}
			c.confirmed = p.end
			c.published.confirm(&p.before)
			c.guard.confirmed.Store(&p.published)
			c.answered.Add(p.requested, now)
			c.pongs = liveness.PongTimes{PingSent: p.sent, RTT: now.Sub(p.sent), Received: c.Activity.Received.Load()}
			c.path.AddPong(p.sent, now)
			c.answers = append(c.answers, liveness.Answer{Sent: p.sent, At: now})
			c.pings = c.pings[i+1:]
		} else if p.end == 0 { // a written PING stays: nats.go's Close ends the wait before linger looks for a late PONG
			c.pings = append(c.pings[:i], c.pings[i+1:]...)
		}
		break
	}
	c.mu.Unlock()
	if answered {
		c.guard.onConnected(c, now)
		c.guard.root().tickForMerger()
	}
}

// unconfirmed returns the messages that the server may or may not have, or with TLS and WebSocket only their bytes.
func (c *conn) unconfirmed() connection.Tally {
	if c.plain.Load() {
		return c.published.unconfirmed()
	}
	return c.unconfirmedBytes()
}

// unconfirmedBytes returns the number of bytes that the server may not have received, also held ones. It returns zero if
// they are so few that they may all belong to PINGs, and nats.go had no new message at the last of these.
func (c *conn) unconfirmedBytes() connection.Tally {
	c.mu.Lock()
	defer c.mu.Unlock()
	confirmed := c.guard.confirmed.Load()
	hasMessages := slices.ContainsFunc(c.pings, func(p *ping) bool { return p.published.Messages > confirmed.Messages })
	if n := c.writtenBytes.Load() - c.confirmed; hasMessages || n > int64(len(c.pings)+1)*maxPingSize {
		return connection.Tally{Bytes: n}
	}
	return connection.Tally{}
}

// pingState returns the PONGs of c, and since when a PING is unanswered, or the zero time.
func (c *conn) pingState() (answers liveness.Answers, asked time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pings) > 0 {
		asked = c.pings[0].sent
	}
	return c.answered, asked
}
