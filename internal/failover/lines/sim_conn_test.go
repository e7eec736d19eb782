package lines_test

import (
	"slices"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/failover/lines"
	"vigil/internal/failover/liveness"
)

// conn is a connection of the host, after its login.
type conn struct {
	*world
	server   *server
	info     lines.Server
	up, down pipe
	subjects subjects // as the server has them

	openedAt      time.Duration
	hasMessages   bool
	isForgotten   bool // by a NAT
	heard         time.Time
	pings         liveness.Pings
	waiting       []time.Time // the unanswered PINGs
	answers       liveness.Answers
	loss          *connection.Loss // nil while it is open
	closedAt      time.Duration
	comparedUntil time.Time // of a spare line that was dropped: the last PING of the own line that a comparison has had

	check     liveness.Check
	nextCheck timer
	isSuspect bool
	stale     *connection.Loss
}

func (s *server) accept() *conn {
	c := &conn{world: s.world, server: s, info: s.info(), openedAt: s.elapsed, heard: s.now()}
	c.up = pipe{clock: &s.clock, delay: s.between(s.script.link/2, s.script.link), arrivedAt: s.elapsed}
	c.down = c.up
	if s.script.has(slowUpload) {
		c.up.upload = 6 * sec
	}
	c.up.isCut, c.up.reader.isBlocked = func() bool { return c.isForgotten || s.has(powerLoss, isolate, cut, cutUp) }, s.isPaused
	c.down.isCut, c.down.reader.isBlocked = func() bool { return c.isForgotten || s.has(powerLoss, isolate, cut, cutDown) }, s.isProgramSlow
	c.answers.Add(s.now().Add(-2*c.up.delay), s.now())
	c.check.Bound, c.nextCheck = heartbeat.Default().Bound(), timer{clock: &s.clock, f: c.watch}
	c.restartCheck(false)
	s.clients, s.conns = append(s.clients, c), append(s.conns, c)
	return c
}

func (c *conn) isOpen() bool { return c != nil && c.loss == nil }

func (c *conn) toServer(f func()) {
	c.up.send(func() {
		if slices.Contains(c.server.clients, c) {
			f()
		} else {
			c.toClient(c.reset)
		}
	})
}

func (c *conn) toClient(f func()) {
	c.down.send(func() {
		if !c.isOpen() {
			return
		}
		c.heard = c.now()
		if c.isSuspect || c.stale != nil {
			c.nextCheck.set(c.heard)
		}
		f()
	})
}

func (c *conn) subscribe(s subjects)   { c.change(s, 0) }
func (c *conn) unsubscribe(s subjects) { c.change(0, s) }

func (c *conn) change(add, remove subjects) {
	c.toServer(func() {
		c.subjects = c.subjects&^remove | add
		c.server.announce()
	})
}

func (c *conn) ping() { c.flush(func() {}) }

// flush sends a PING, and calls done after its PONG.
func (c *conn) flush(done func()) {
	sent := c.now()
	c.waiting, c.pings.Last = append(c.waiting, sent), sent
	c.toServer(func() {
		c.toClient(func() {
			c.waiting, c.pings.Answers = c.waiting[1:], append(c.pings.Answers, liveness.Answer{Sent: sent, At: c.heard})
			c.answers.Add(sent, c.heard)
			done()
			c.host.driver.ponged(c)
		})
	})
}

func (c *conn) askedAt() time.Time {
	if len(c.waiting) == 0 {
		return time.Time{}
	}
	return c.waiting[0]
}

func (c *conn) reset()   { c.close(&connection.Loss{Cause: connection.CauseReset}) }
func (c *conn) dismiss() { c.close(&connection.Loss{Cause: connection.CauseUser}) }

func (c *conn) close(loss *connection.Loss) {
	if !c.isOpen() {
		return
	}
	c.loss, c.closedAt, c.down.isClosed = loss, c.elapsed, true
	c.toServer(func() {
		c.server.clients = slices.DeleteFunc(c.server.clients, func(other *conn) bool { return other == c })
		c.server.announce()
	})
	c.host.driver.closed(c)
}

func (c *conn) tcp() connection.TCPEvidence {
	if c.script.has(noTCPInfo) {
		return connection.TCPEvidence{}
	}
	tcp := connection.TCPEvidence{
		Known: true, Unacked: len(c.up.unacked), Backoff: c.up.backoff, Acked: c.up.acked, Unread: len(c.down.reader.calls),
		SinceData: c.elapsed - c.down.arrivedAt, SinceAck: c.elapsed - c.up.arrivedAt, Resent: c.up.resent,
	}
	if c.down.reader.isRunning {
		tcp.Unread--
	}
	if c.server.has(cutDown) { // the acknowledgements are lost, too
		tcp.Unacked, tcp.Backoff, tcp.SinceAck = len(c.waiting), c.down.backoff, tcp.SinceData
	}
	tcp.Retransmits = tcp.Backoff
	return tcp
}

func (c *conn) restartCheck(wasFalseAlarm bool) {
	c.check.Restart(heartbeat.Default().Detector(c.heard), c.now(), wasFalseAlarm)
	c.nextCheck.set(c.now())
}

// watch does the work of a liveness.Watcher.
func (c *conn) watch() {
	switch {
	case !c.isOpen():
	case c.stale == nil:
		c.pings.Unanswered, c.pings.Oldest = len(c.waiting), c.askedAt()
		d := c.check.Step(liveness.ConnFacts{Pings: c.pings, Reading: !c.isProgramSlow(), Now: c.now(), LastByte: c.heard, TCP: c.tcp()})
		c.logHeartbeat(d)
		c.pings.Answers, c.isSuspect, c.stale = c.pings.Answers[:0], d.State == heartbeat.StateSuspect, d.Loss
		if d.Loss != nil {
			c.up.resendsOften = d.Loss.Cause == connection.CauseHostGone && d.Loss.TCP.Unacked > 0
			c.host.driver.healthChanged(c)
			return
		}
		c.nextCheck.set(d.Next)
		if d.Ping {
			c.ping()
		}
		if d.Ping && d.Evidence.Probes > 0 {
			c.host.driver.probed(c)
		}
	case c.isAlive(c.stale):
		c.stale, c.up.resendsOften = nil, false
		c.restartCheck(true)
		c.host.driver.healthChanged(c)
	}
}

// isAlive is liveness.Socket.IsAlive, which reads the real clock.
func (c *conn) isAlive(loss *connection.Loss) bool {
	if loss.Cause == connection.CauseUnheard {
		return c.up.acked > loss.TCP.Acked
	}
	return c.heard.After(loss.Evidence.LastHeard)
}

func (c *conn) isRecovering(loss *connection.Loss) bool {
	tcp := c.tcp()
	waitsForReader := tcp.Unread > 0 && loss.Cause != connection.CauseUnheard // no segment overtakes another here
	return c.isAlive(loss) || waitsForReader || liveness.HasUploadResumed(loss, tcp)
}
