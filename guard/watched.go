package guard

import (
	"cmp"
	"time"

	"vigil/heartbeat"
	"vigil/internal/client/liveness"
)

// slowWrite is how long a write may delay a PING before the link counts as slow. On a fast link, writes end much
// sooner, even if the server is busy.
const slowWrite = 200 * time.Millisecond

// Detector returns a new detector for c. It begins with the round trips that were measured on the last connection to
// this server.
func (c *conn) Detector() heartbeat.Detector {
	g := c.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.learned.Detector(g.cfg.Heartbeat, c.address, c.Activity.LastHeard())
}

// Facts returns the state of the PINGs.
//
// While a write is blocked, it holds nats.go's lock. The reader of nats.go may then have read a PONG, but cannot
// handle it without that lock. So if the reader is not waiting for data, a PING counts as answered if any byte was
// read after the PING.
func (c *conn) Facts(time.Time) liveness.Facts {
	reading, heard := c.reading.Load(), c.Activity.LastHeard()
	c.mu.Lock()
	defer c.mu.Unlock()
	unanswered := c.pings
	for !reading && len(unanswered) > 0 && unanswered[0].end != 0 && unanswered[0].sent.Before(heard) {
		unanswered = unanswered[1:]
	}
	f := liveness.Facts{Reading: reading, Writing: c.writing.Load(), Suspended: liveness.Suspended(), Pings: liveness.Pings{
		Last: c.lastPing, Unanswered: len(unanswered), Answers: c.answers, Received: c.Activity.Received.Load() - c.pongs.Received,
	}}
	c.answers = nil
	if len(unanswered) > 0 {
		f.Oldest, f.OldestEnd = unanswered[0].sent, cmp.Or(unanswered[0].end, liveness.NotWritten)
	}
	return f
}

// Apply carries out a decision of the detector: it sends a PING if one is due, and passes state and events to the
// guard.
func (c *conn) Apply(d liveness.Decision, now time.Time) {
	c.mu.Lock()
	c.promise, c.evidence = d.Promise, d.Evidence
	writeDelaysPing := c.pingWaits && c.writing.Load()
	// slow is true only once for each connection.
	slow := !c.slowLink && writeDelaysPing && now.Sub(c.pings[len(c.pings)-1].sent) > slowWrite
	c.slowLink = c.slowLink || slow
	c.mu.Unlock()
	if slow {
		// Without a limit, a PING could wait in the kernel behind megabytes of data. A fast link needs no limit, and
		// a small buffer costs CPU time, because the kernel wakes writers more often.
		liveness.LimitSendBuffer(c.Conn, c.Activity)
	}
	if d.Ping {
		c.sendPing()
	}
	c.guard.onState(c, d.State, now)
	for _, e := range d.Events {
		e.Server = c.name()
		c.guard.emit(e)
	}
}
