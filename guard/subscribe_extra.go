package guard

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// replyWait is how long an extra connection that is not needed any more stays open for replies. Later replies use the
	// program's connection, where allow_responses may not permit them.
	replyWait = 5 * time.Second
	// idleWait is how long the extra connection waits for a new subscription after the last one.
	idleWait = 2 * time.Second
)

// serverFacts describes the server of a connection. id is empty while it is not known.
type serverFacts struct {
	id, cluster, name string
	addresses         int // the length of nats.go's list of servers
}

func (g *guard) serverInUse() serverFacts {
	g.mu.Lock()
	defer g.mu.Unlock()
	return serverFacts{g.known.id, g.known.cluster, g.current.Server, len(g.known.servers)}
}

// extraConn is the connection to a second server. It has a guard of its own, and never reconnects.
type extraConn struct {
	// Fixed after construction.
	serverFacts
	nc        *nats.Conn
	transport *conn
	cut       context.CancelFunc // closes the socket
	replies   *replyRoute
	dropped   chan struct{} // closed by dropExtra

	// Guarded by merger.mu, and fixed after dropExtra.
	hasRequests bool // the program may have messages whose replies use nc
	// isOutdated is set when nats.go dials again. Its new login may have other permissions, or belong to another account.
	isOutdated    bool
	handoverSince time.Time // since when nats.go is connected again, or zero
}

// canPairWith reports whether x may be another server of the same cluster.
func (x *extraConn) canPairWith(own serverFacts) bool {
	return own.id == "" || own.id != x.id && own.cluster == x.cluster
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
	m.extra, m.lines[extraSide], m.open[x] = x, line{conn: x.transport}, struct{}{}
	m.guard.secondLines.Add(1)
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
		case <-time.After(steadyInterval):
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
	for s := range m.subs {
		m.leaveExtra(s)
	}
	if x.transport.hasEnded() {
		x.replies.use(m.nc)
	}
	m.extra, m.lines[extraSide] = nil, line{}
	close(x.dropped)
	m.compareSoon()
}

// leaveExtra makes the program's connection the only line of s.
func (m *merger) leaveExtra(s *mergedSub) {
	m.endLine(s, extraSide)
	m.unsubscribeExtra(s)
}

// subscribeExtra subscribes on the extra connection.
func (m *merger) subscribeExtra(s *mergedSub) {
	x := m.extra
	s.at[extraSide].isRequested = true
	s.requests++
	request := s.requests
	// Owned by the merger. Ends when no write holds the lock of the extra connection.
	go func() {
		in, err := m.subscribeInput(x.nc, s, extraSide)
		if err != nil { // the connection is closed
			return
		}
		isWanted := false
		m.do(func() {
			isWanted = s.requests == request
			if isWanted {
				s.at[extraSide].input, s.at[extraSide].sentAt = in, time.Now()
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
	in := s.at[extraSide].input
	s.at[extraSide] = source{}
	s.requests++
	if in != nil {
		// Owned by the merger. Ends when no write holds the lock of the extra connection.
		go func() { _ = in.sub.Unsubscribe() }()
	}
}

// yieldSecondLine closes all extra connections at once, because the program's connection needs their place at the servers.
// It reports whether there was one. No search begins while the program's transport is down. The caller must not hold mu.
func (g *guard) yieldSecondLine() (hadOne bool) {
	if m := g.merger.Load(); m != nil {
		m.do(func() {
			hadOne = len(m.open) > 0 || m.search.cancel != nil
			m.search.reset()
			m.catchUp()
			m.dropExtra()
			for x := range m.open {
				x.replies.use(m.nc)
				x.cut()
			}
			clear(m.open)
		})
	}
	return hadOne
}
