package broker

import (
	"slices"
	"sync"
	"time"

	"vigil/broker/internal/delivery"
	"vigil/broker/internal/mem"
	"vigil/broker/internal/service"
	"vigil/internal/protocol/wire"
)

var _ service.LinkFinder = (*participantConn)(nil)

// LinkTo implements [service.LinkFinder].
func (p *participantConn) LinkTo(subject []byte) service.Link {
	b := p.client.broker
	var peers []uint64
	b.accounts.eachSub(p.account, subject, func(s *delivery.Sub) {
		if s.Owner.IsPeer() {
			peers = append(peers, s.Owner.ID)
		}
	})
	if len(peers) == 0 {
		return nil
	}
	return leafLink(slices.DeleteFunc(b.leaves.conns(), func(lc *leafConn) bool { return !slices.Contains(peers, lc.Endpoint.ID) }))
}

// eachSub calls f for the subscriptions that get a message, including those of peers and of other accounts. f must not
// use a routing table.
func (a *accounts) eachSub(from *accountState, subject []byte, f func(*delivery.Sub)) {
	// via is the link to the account in, and path has the accounts before it. Both are nil at first.
	var find func(in *accountState, subject, alias []byte, via *accountLink, path []*accountState)
	find = func(in *accountState, subject, alias []byte, via *accountLink, path []*accountState) {
		in.EachSubOfAll(subject, f)
		links := a.linksOf(in, subject, alias)
		for i := range links {
			if l := &links[i]; via == nil || via.continuesWith(l, path) {
				if mapped, mappedAlias, ok := l.subject(subject); ok {
					find(l.to, mapped, mappedAlias, l, append(path, in))
				}
			}
		}
	}
	find(from, subject, nil, nil, nil)
}

// leafLink implements [service.Link] with the sums of its connections.
type leafLink []*leafConn

func (l leafLink) Receiving() (sum time.Duration) {
	for _, lc := range l {
		sum += lc.receiving.until(lc.raw.lastReadTime())
	}
	return sum
}

func (l leafLink) Output() (written, queued int64) {
	for _, lc := range l {
		written += lc.raw.written.Load()
		queued += int64(lc.Out.PendingBytes())
	}
	return written, queued
}

func (l leafLink) HasDrained(d time.Duration) bool {
	hasDrained := true
	for _, lc := range l {
		if !lc.hasDrained(d) {
			hasDrained = false
		}
	}
	return hasDrained
}

// hasDrained implements [service.Link.HasDrained] for one connection.
func (lc *leafConn) hasDrained(d time.Duration) bool {
	// nats-server queues a PONG after its data, and Vigil before it. Only the INFO of a hub shows which one the peer is.
	mayBeVigil := lc.isLeafNode || lc.info.isVigil() || lc.info.Port == 0
	if mayBeVigil {
		return false
	}
	now := time.Now()
	hasDrained, mustPing := lc.receiving.drain.check(now, d, lc.Watch.RTT.Unanswered(now) > 0)
	if mustPing {
		lc.recordPing()
		lc.sendNow(append(mem.Get(mem.MinBuffer), wire.PingLine...)) // it must not overtake a request to the origin
	}
	return hasDrained
}

// drainCheck has the PINGs that find the end of a peer's queue. All mirrors and sources of a connection share them.
type drainCheck struct {
	mu sync.Mutex
	// Guarded by mu.
	pending  time.Time // when the PING without a PONG was sent, or zero
	answered time.Time // when the last PING with a PONG was sent
}

// drainPingAge is the age from which a PING without a PONG is certain to show as unanswered.
const drainPingAge = 2 * time.Second

// check reports whether a PING of the last d has its PONG, and whether the caller must send a PING.
func (c *drainCheck) check(now time.Time, d time.Duration, isUnanswered bool) (hasDrained, mustPing bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.pending.IsZero() && now.Sub(c.pending) >= drainPingAge && !isUnanswered {
		c.answered, c.pending = c.pending, time.Time{}
	}
	if now.Sub(c.answered) <= d {
		return true, false
	}
	if !c.pending.IsZero() || isUnanswered { // the PONG of the earlier PING would count for the new one
		return false, false
	}
	c.pending = now
	return false, true
}

// receivingTime measures for how long the read buffer of a connection has ended within an operation. The peer has
// written the rest of that operation, so the connection was waiting for the network.
type receivingTime struct {
	drain drainCheck // has its own lock

	mu sync.Mutex
	// Guarded by mu.
	total time.Duration // before since
	since time.Time     // zero while no operation is incomplete
}

// record must be called after the input of each read was parsed.
func (r *receivingTime) record(lastRead time.Time, isIncomplete bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.since.IsZero() {
		r.total += lastRead.Sub(r.since)
	}
	r.since = time.Time{}
	if isIncomplete {
		r.since = lastRead
	}
}

// until returns the time up to the socket's last read. With TLS, that read can be later than the last call of record.
func (r *receivingTime) until(lastRead time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.since.IsZero() {
		return r.total
	}
	return r.total + max(lastRead.Sub(r.since), 0)
}
