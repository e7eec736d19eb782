package proxy

import (
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

// pingList has the unanswered PINGs of one connection. Some are the proxy's own, and the others are relayed. PONGs arrive
// in the same order, so a number is enough for each relayed PING.
type pingList struct {
	written, answered int64
	own               []*ownPing // the oldest first

	confirmed connection.Tally // the messages that the peer is known to have read
	// The latest relayed PING, and the messages before it. Its PONG confirms them.
	lastRelayed   int64
	beforeRelayed connection.Tally
}

// ownPing is a PING of the proxy.
type ownPing struct {
	number   int64            // pingList.written after this PING
	sent     time.Time        // when it was requested, until its write begins
	end      int64            // liveness.Pings.OldestEnd for this PING
	confirms connection.Tally // all messages that were written before it
	answered chan struct{}    // closed at its PONG
}

func newOwnPing() *ownPing {
	return &ownPing{sent: time.Now(), end: liveness.NotWritten, answered: make(chan struct{})}
}

// pongsToConfirm returns how many more PONGs confirm the messages in sent. ok is false if no own PING follows them.
func (l *pingList) pongsToConfirm(sent connection.Tally) (n int64, ok bool) {
	for _, p := range l.own {
		if p.confirms == sent {
			return p.number - l.answered, true
		}
	}
	return 0, false
}

// addRelayed adds n PINGs of the other peer. before has all messages before the last of them.
func (l *pingList) addRelayed(n int, before connection.Tally) {
	l.written += int64(n)
	l.lastRelayed, l.beforeRelayed = l.written, before
}

// addOwn adds a PING of the proxy.
func (l *pingList) addOwn(p *ownPing) {
	l.written++
	p.number = l.written
	l.own = append(l.own, p)
}

// answer removes the oldest PING, and returns it if it is the proxy's own. A PONG without a PING is for the other peer.
func (l *pingList) answer() *ownPing {
	if l.answered == l.written {
		return nil
	}
	if l.answered++; l.answered == l.lastRelayed {
		l.confirmed = l.beforeRelayed
	}
	if len(l.own) == 0 || l.own[0].number != l.answered {
		return nil
	}
	p := l.own[0]
	l.own, l.confirmed = l.own[1:], p.confirms
	return p
}

// describe sets the fields of f for unanswered PINGs of the proxy. waiting is one that is not written yet, or nil.
func (l *pingList) describe(f *liveness.Pings, waiting *ownPing) {
	f.Unanswered = len(l.own)
	f.IsWaiting = waiting != nil
	if waiting != nil {
		f.Unanswered++
		f.Oldest, f.OldestEnd = waiting.sent, waiting.end
	}
	if len(l.own) > 0 {
		f.Oldest, f.OldestEnd = l.own[0].sent, l.own[0].end
		f.IsWaiting = f.IsWaiting || l.own[len(l.own)-1].end == liveness.NotWritten
	}
}
