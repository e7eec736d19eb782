package guard

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/lines"
	"vigil/internal/client/merge"
)

// replyWait is how long an extra connection that is not needed any more stays open for replies. Later replies use the
// program's connection, where allow_responses may not permit them.
const replyWait = 5 * time.Second

// extraConn is the spare line. It has a guard of its own, and never reconnects.
type extraConn struct {
	// Fixed after construction.
	server    lines.Server
	name      string
	nc        *nats.Conn
	transport *conn
	cut       context.CancelFunc // closes the socket
	replies   *replyRoute
	dropped   chan struct{} // closed by dropExtra

	// Guarded by merger.mu, and fixed after dropExtra.
	hasRequests bool // the program may have messages whose replies use nc
	isOutdated  bool // nats.go has dialled again since it began
}

func (x *extraConn) hasFailed() bool {
	return x.transport.hasEnded() || x.transport.stale.Load() != nil
}

// close sends the buffered replies, if that takes less than a second.
func (x *extraConn) close() {
	timeout := time.AfterFunc(time.Second, x.cut)
	x.nc.Close()
	timeout.Stop()
	x.cut()
}

// adoptExtra makes x the extra connection.
func (m *merger) adoptExtra(x *extraConn) {
	m.extra, m.open[x] = x, struct{}{}
	m.adopted.Add(1)
	// Owned by the guard. Ends at most replyWait and a second after dropExtra, or with the program's connection.
	go func() {
		x.awaitEnd(m.guard.closed)
		x.replies.use(m.nc)
		x.close()
		m.do(func() { delete(m.open, x) })
	}()
}

// awaitEnd waits until x has failed, or is needed neither for messages nor for replies.
func (x *extraConn) awaitEnd(closed <-chan struct{}) {
	select {
	case <-x.dropped:
	case <-x.transport.ended:
		return
	case <-closed:
		return
	}
	for end := time.Now().Add(replyWait); x.hasRequests && x.transport.stale.Load() == nil && time.Now().Before(end); {
		select {
		case <-time.After(merge.Overlap):
		case <-x.transport.ended:
			return
		case <-closed:
			return
		}
	}
}

// dropExtra ends the extra connection. The program's connection is the main line of all subscriptions afterwards.
func (m *merger) dropExtra() {
	x := m.extra
	if x == nil {
		return
	}
	if x.hasFailed() {
		x.replies.use(m.nc)
	}
	m.subs.WakeAll()
	m.catchUp()
	m.subs.DropSpare(time.Now())
	for _, s := range m.subs.All() {
		m.unsubscribeExtra(s.Host)
	}
	m.extra = nil
	close(x.dropped)
}

// promoteExtra carries out lines.Promote.
func (m *merger) promoteExtra() {
	if m.own.hasEnded() { // it brings nothing more
		m.ownDialled(m.own)
	}
}

// leaveExtra makes the program's connection the only line of s.
func (m *merger) leaveExtra(s *mergedSub) {
	s.sub.LeaveSpare(time.Now())
	m.unsubscribeExtra(s)
}

// subscribeExtra subscribes on the extra connection.
func (m *merger) subscribeExtra(s *mergedSub) {
	x := m.extra
	s.requests++
	request := s.requests
	// Owned by the merger. Ends when no write holds the lock of the extra connection.
	go func() {
		in, err := m.subscribeInput(x.nc, s, merge.Spare)
		if err != nil { // the connection is closed
			return
		}
		isWanted := false
		m.do(func() {
			isWanted = s.requests == request
			if isWanted {
				s.at[merge.Spare].input = in
				s.sub.Sent(merge.Spare, nextPing())
				s.limitInputs()
			}
			close(in.ready)
			m.compareSoon()
		})
		if !isWanted {
			_ = in.sub.Unsubscribe() // the connection may be closed
		}
	}()
}

// unsubscribeExtra ends s on the extra connection. Its later messages are ignored.
func (m *merger) unsubscribeExtra(s *mergedSub) {
	in := s.at[merge.Spare].input
	s.at[merge.Spare] = source{}
	s.isProtected.Store(false)
	s.requests++
	if in != nil {
		// Owned by the merger. Ends when no write holds the lock of the extra connection.
		go func() { _ = in.sub.Unsubscribe() }()
	}
}

// yieldSecondLine closes all extra connections at once, because the program's connection needs their place at the servers.
// No search begins while the program's transport is down. The caller must not hold mu.
func (g *guard) yieldSecondLine() {
	if m := g.merger.Load(); m != nil {
		m.do(func() {
			m.dropExtra()
			for x := range m.open {
				x.replies.use(m.nc)
				x.cut()
			}
			clear(m.open)
		})
	}
}
