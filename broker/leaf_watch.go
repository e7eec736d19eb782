package broker

import (
	"net"
	"sync/atomic"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/broker/internal/stale"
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

// watchUntil sends PINGs to a silent peer, and closes the connection if the peer is stale. It returns after that,
// or when ended is closed.
func (lc *leafConn) watchUntil(ended <-chan struct{}) {
	check := stale.NewPeerCheck(lc.detectionTime, time.Now())
	timer := time.NewTimer(0)
	defer timer.Stop()
	for s := lc.raw; ; {
		select {
		case <-ended:
			return
		case <-timer.C:
		}
		first, written := lc.Out.FirstBytes(), s.written.Load()
		unread, unacknowledged := lc.kernelQueues() // before lastReadTime, so that a read in between is not missed
		action, next := check.Step(time.Now(), stale.PeerActivity{
			LastRead: s.lastReadTime(),
			Unread:   unread > 0,
			Acked:    written - unacknowledged,
			Queued:   written + int64(first),
		})
		switch action {
		case heartbeat.Dead:
			lc.close(closing.StaleConnection)
			return
		case heartbeat.Probe:
			lc.Watch.RTT.PingSent()
			lc.Out.SendFirst(append(mem.Get(mem.MinBuffer), wire.PingLine...))
		}
		timer.Reset(time.Until(next))
	}
}
