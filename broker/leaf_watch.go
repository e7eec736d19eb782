package broker

import (
	"net"
	"sync/atomic"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/broker/internal/stale"
	"vigil/heartbeat"
	"vigil/internal/protocol/wire"
)

// leafSocket counts the data on the connection to a peer. It is below TLS and WebSocket, so each byte is a sign
// of life, even if its record or frame is not complete.
type leafSocket struct {
	net.Conn
	tcp      *net.TCPConn // the same as Conn
	opened   time.Time
	lastRead atomic.Int64 // nanoseconds since opened
	written  atomic.Int64 // bytes
	path     leafPath

	// During a step of the handshake with a hub, each read moves the deadline by stepTimeout, but not beyond stepLimit.
	// stepTimeout is 0 afterwards. Both are owned by the goroutine that reads.
	stepTimeout time.Duration
	stepLimit   time.Time
}

func newLeafSocket(conn *net.TCPConn) *leafSocket {
	limitUnsent(conn)
	return &leafSocket{Conn: conn, tcp: conn, opened: time.Now(), path: leafPath{path: newPath(conn)}}
}

func (s *leafSocket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if n > 0 {
		s.markRead()
	}
	if n > 0 && s.stepTimeout > 0 {
		s.extendStep()
	}
	return n, err
}

// maxStepTimeouts limits a step of the handshake to this many timeouts, for a hub that sends data but never an answer.
const maxStepTimeouts = 15

// beginStep sets the deadline for the next step of the handshake with a hub. timeout is the longest time without data.
func (s *leafSocket) beginStep(timeout time.Duration) {
	s.stepTimeout, s.stepLimit = timeout, time.Now().Add(maxStepTimeouts*timeout)
	s.extendStep()
}

func (s *leafSocket) extendStep() {
	_ = s.SetDeadline(time.Now().Add(min(s.stepTimeout, time.Until(s.stepLimit)))) // fails only if the step fails, too
}

// endSteps removes the deadline after the handshake.
func (s *leafSocket) endSteps() {
	s.stepTimeout = 0
	_ = s.SetDeadline(time.Time{}) // if the connection is closed, the first read fails
}

func (s *leafSocket) markRead() { s.lastRead.Store(int64(time.Since(s.opened))) }

func (s *leafSocket) lastReadTime() time.Time { return s.opened.Add(time.Duration(s.lastRead.Load())) }

func (s *leafSocket) Write(b []byte) (int, error) {
	n, err := s.Conn.Write(b)
	s.written.Add(int64(n))
	return n, err
}

// watchUntil sends PINGs to a silent peer, and closes the connection if the peer is stale. It returns after that,
// or when ended is closed.
func (lc *leafConn) watchUntil(ended <-chan struct{}) {
	check := stale.NewPeerCheck(lc.detectionTime, time.Now())
	timer := time.NewTimer(0)
	defer timer.Stop()
	for s, lastStep := lc.raw, time.Now(); ; lastStep = time.Now() {
		select {
		case <-ended:
			return
		case <-timer.C:
		}
		first, written := lc.Out.FirstBytes(), s.written.Load()
		unread, unacknowledged := lc.kernelQueues() // before lastReadTime, so that a read in between is not missed
		lastRead := s.lastReadTime()
		action, next := check.Step(time.Now(), stale.PeerActivity{
			LastRead: lastRead,
			Unread:   unread > 0,
			Acked:    written - unacknowledged,
			Queued:   written + int64(first),
		})
		switch action {
		case heartbeat.Dead:
			resumed := lc.awaitStalePeer(lastRead, ended)
			if !resumed {
				lc.closeStale(ended)
				return
			}
			check, next = stale.NewPeerCheck(lc.detectionTime, time.Now()), time.Now()
		case heartbeat.Probe:
			lc.sendPing()
		default:
			// The check sends no PINGs while data arrives.
			if lastRead.After(lastStep) && s.path.needsPing() {
				lc.sendPing()
			}
		}
		timer.Reset(time.Until(next))
	}
}

func (lc *leafConn) recordPing() {
	lc.Watch.RTT.PingSent()
	lc.raw.path.addPing(time.Now())
}

func (lc *leafConn) sendPing() {
	lc.recordPing()
	lc.Out.SendFirst(append(mem.Get(mem.MinBuffer), wire.PingLine...))
}

// closeStale closes the connection, unless it has ended for another reason.
func (lc *leafConn) closeStale(ended <-chan struct{}) {
	select {
	case <-ended:
	default:
		lc.close(closing.StaleConnection)
	}
}
