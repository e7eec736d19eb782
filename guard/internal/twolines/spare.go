package twolines

import (
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/natsprivate"
	"vigil/guard/internal/transport"
	"vigil/internal/failover/lines"
	"vigil/internal/failover/merge"
)

// replyWait is how long a spare connection that is not needed any more stays open for replies.
// Later replies use the program's connection, where allow_responses may not permit them.
const replyWait = 5 * time.Second

// Spare is a connection to a second server. The owner sets its exported fields, which are then
// fixed.
type Spare struct {
	Server    lines.Server
	Name      string // of the server, for events
	Conn      *nats.Conn
	Transport *transport.Conn
	Cut       func() // closes the socket, unless it is half-closed

	// Set by Adopt.
	replies *natsprivate.ReplyRoute
	dropped chan struct{} // closed when it is not needed for messages any more

	isOutdated bool // the program's transport has ended since Adopt; guarded by Merger.mu
}

// HasFailed reports whether x is stale or has ended. It does not wait.
func (x *Spare) HasFailed() bool {
	return x.Transport.HasEnded() || x.Transport.StaleLoss() != nil
}

// Close sends the buffered replies, if that takes less than a second. After Adopt, the merger calls
// it.
func (x *Spare) Close() {
	timeout := time.AfterFunc(time.Second, x.Cut)
	x.Conn.Close()
	timeout.Stop()
	x.Cut()
}

// Adopt makes x the spare connection. It does not wait.
func (m *Merger) Adopt(x *Spare) {
	x.replies = natsprivate.NewReplyRoute(x.Conn)
	x.dropped = make(chan struct{})
	m.post(func() {
		m.spare = x
		m.open[x] = struct{}{}
		m.adopted.Add(1)
		// Owned by the merger. Ends at most replyWait and a second after DropSpare, or with the
		// program's connection.
		go m.closeAfterUse(x)
	})
}

func (m *Merger) closeAfterUse(x *Spare) {
	x.awaitEnd(m.owner.Done())
	x.replies.Use(m.nc)
	x.Close()
	m.do(func() { delete(m.open, x) })
}

// awaitEnd waits until x has ended, or is needed neither for messages nor for replies.
func (x *Spare) awaitEnd(closed <-chan struct{}) {
	select {
	case <-x.dropped:
	case <-x.Transport.Done():
		return
	case <-closed:
		return
	}
	end := time.Now().Add(replyWait)
	for x.replies.HasRequests() && !x.HasFailed() && time.Now().Before(end) {
		select {
		case <-time.After(merge.Overlap): // no channel shows that it has become stale
		case <-x.Transport.Done():
		case <-closed:
			return
		}
	}
}

// DropSpare makes the program's connection the only line of all subscriptions. It does not wait.
func (m *Merger) DropSpare() { m.post(m.dropSpareLocked) }

func (m *Merger) dropSpareLocked() {
	x := m.spare
	if x == nil {
		return
	}
	if x.HasFailed() {
		x.replies.Use(m.nc)
	}
	m.subs.WakeAll()
	m.catchUpLocked()
	m.subs.DropSpare(time.Now())
	for _, s := range m.subs.All() {
		s.State.unsubscribeSpareLocked()
	}
	m.spare = nil
	close(x.dropped)
}

// Yield closes all spare connections at once, because the program's connection needs their place at
// the servers.
func (m *Merger) Yield() {
	m.do(func() {
		m.dropSpareLocked()
		for x := range m.open {
			x.replies.Use(m.nc)
			x.Cut()
		}
		clear(m.open)
	})
}

// routeRepliesLocked selects the connection for replies. A line is in doubt if it is late with a
// PONG.
func (m *Merger) routeRepliesLocked(inDoubt [2]bool) {
	x := m.spare
	if x == nil {
		return
	}
	x.replies.SetPreferred(inDoubt[merge.Own] || x.isOutdated)
	isOwnBetter := inDoubt[merge.Spare] && !inDoubt[merge.Own]
	if x.HasFailed() || isOwnBetter {
		x.replies.Use(m.nc)
	} else {
		x.replies.Use(x.Conn)
	}
}
