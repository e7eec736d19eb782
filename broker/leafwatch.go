package broker

import (
	"net"
	"sync/atomic"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/heartbeat"
	"vigil/internal/wire"
)

// leafSocket counts the data on the connection to a peer. It is below TLS and WebSocket, so each byte is a sign
// of life, even if its record or frame is not complete.
type leafSocket struct {
	net.Conn
	tcp      *net.TCPConn // the same as Conn
	opened   time.Time
	lastRead atomic.Int64 // nanoseconds since opened
	written  atomic.Int64 // bytes
}

func newLeafSocket(conn *net.TCPConn) *leafSocket {
	limitUnsent(conn)
	return &leafSocket{Conn: conn, tcp: conn, opened: time.Now()}
}

func (s *leafSocket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if n > 0 {
		s.markRead()
	}
	return n, err
}

func (s *leafSocket) markRead() { s.lastRead.Store(int64(time.Since(s.opened))) }

func (s *leafSocket) lastReadTime() time.Time { return s.opened.Add(time.Duration(s.lastRead.Load())) }

func (s *leafSocket) Write(b []byte) (int, error) {
	n, err := s.Conn.Write(b)
	s.written.Add(int64(n))
	return n, err
}

// leafActivity is what the broker knows about the connection to a peer at one time.
type leafActivity struct {
	lastRead time.Time
	unread   bool // data has arrived, but the broker was too busy to read it
	// acked is the number of bytes that the peer's TCP has acknowledged. queued also includes the bytes that
	// a new PING cannot overtake: those in the kernel, and the first buffer of the outbox.
	acked, queued int64
}

// leafCheck decides when a peer gets a PING, and when it is stale. Received data is a sign of life. So is TCP's
// progress with the output before an unanswered PING: the peer cannot have answered that PING yet. Progress
// with later output does not count, because the kernel of a stopped peer acknowledges it, too.
type leafCheck struct {
	detector heartbeat.Schedule
	// pinged is when the first PING after the last received data was sent, or zero. beforePing is the amount
	// of output before it, in bytes.
	pinged     time.Time
	beforePing int64
	acked      int64 // at the last step
}

// progressInterval is how often TCP's progress is read while a PING waits behind other output.
const progressInterval = 100 * time.Millisecond

// step returns the action for now, and the time of the next step.
func (c *leafCheck) step(now time.Time, a leafActivity) (action heartbeat.Action, next time.Time) {
	if a.unread {
		a.lastRead = now
	}
	c.detector.Heard(a.lastRead)
	if a.lastRead.After(c.pinged) {
		c.pinged, c.beforePing = time.Time{}, 0
	}
	if c.acked < a.acked && a.acked < c.beforePing {
		c.detector.Heard(now)
	}
	c.acked = a.acked
	if action = c.detector.Step(now); action == heartbeat.Probe && c.pinged.IsZero() {
		c.pinged, c.beforePing = now, a.queued
	}
	next = c.detector.Next()
	if soon := now.Add(progressInterval); a.acked < c.beforePing && soon.Before(next) {
		next = soon
	}
	return action, next
}

// watchUntil sends PINGs to a silent peer, and closes the connection if the peer is stale. It returns after that,
// or when ended is closed.
func (lc *leafConn) watchUntil(ended <-chan struct{}) {
	check := leafCheck{detector: heartbeat.NewSchedule(heartbeat.Within(lc.detectionTime), time.Now())}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for s := lc.raw; ; {
		select {
		case <-ended:
			return
		case <-timer.C:
		}
		first, written := lc.out.firstBytes(), s.written.Load()
		unread, unacknowledged := lc.kernelQueues() // before lastReadTime, so that a read in between is not missed
		action, next := check.step(time.Now(), leafActivity{
			lastRead: s.lastReadTime(),
			unread:   unread > 0,
			acked:    written - unacknowledged,
			queued:   written + int64(first),
		})
		switch action {
		case heartbeat.Dead:
			lc.close(closing.StaleConnection)
			return
		case heartbeat.Probe:
			lc.rtt.pingSent()
			lc.out.sendFirst(append(mem.Get(mem.MinBuffer), wire.PingLine...))
		}
		timer.Reset(time.Until(next))
	}
}
