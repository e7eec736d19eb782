package broker

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"time"

	"vigil/internal/wire"
)

// leafRoute is a peer that has subscribers for a subject.
type leafRoute struct {
	conn   *leafConn
	plain  bool     // some subscribers have no queue group
	queues []string // the queue groups
}

// pingEveryBytes is the amount of messages after which the peer gets a PING. On a slow connection, much output
// can wait in the buffers of kernels and proxies. The PONGs then show that the peer still reads: at 100 kB/s,
// there is one every 0.65 s.
const pingEveryBytes = 64 << 10

// matchLeafConnsLocked sets m.peers. m must be empty.
func (t *routingTable) matchLeafConnsLocked(published []byte, m *match) {
	peers := m.peers
	for _, lc := range t.leafConns {
		lc.router.Find(published, &m.Match)
		if len(m.Plain)+len(m.Groups) > 0 && lc.exports.Allows(published) {
			r := leafRoute{conn: lc, plain: len(m.Plain) > 0}
			for _, g := range m.Groups {
				r.queues = append(r.queues, g.Name)
			}
			peers = append(peers, r)
		}
		m.reset()
	}
	m.peers = peers
}

// destination returns the subject whose subscribers get a message. Participants and peers put it into SID,
// because the subscribers may see another subject, see publishForParticipant.
func destination(op *wire.Op) []byte {
	if op.Kind == wire.Msg || op.Kind == wire.HMsg {
		return op.SID
	}
	return op.Subject
}

// deliverAcrossLeaf stages a message for queue groups and peers. to is its destination. If only is not nil, it
// has the queue groups that may get the message, see wire.HasQueue.
//
// Each queue group gets the message once. A local member has priority, unless all of them are suspect.
func (p *publisher) deliverAcrossLeaf(groups []groupRoute, peers []leafRoute, to, only []byte, op *wire.Op, sender *client) (delivered bool) {
	served := make([]string, 0, 8) // on the stack, unless there are more groups
	for i := range groups {
		g := &groups[i]
		if only != nil && !wire.HasQueue(only, g.Name) {
			continue
		}
		if slices.ContainsFunc(peers, func(r leafRoute) bool { return slices.Contains(r.queues, g.Name) }) {
			if s := g.choose(&p.client.watch); s == nil || s.Owner.watch.IsSuspect() {
				continue
			}
		}
		if p.deliverToGroup(g, op, sender) {
			served, delivered = append(served, g.Name), true
		}
	}
	if len(peers) > 1 && slices.ContainsFunc(peers, func(r leafRoute) bool { return len(r.queues) > 0 }) {
		// The first peer with members gets a group's message.
		rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	}
	for i := range peers {
		r, first := &peers[i], len(served)
		served = r.addQueues(served, only)
		if queues := served[first:]; (r.plain || len(queues) > 0) && p.deliverToLeafConn(r.conn, op, to, queues) {
			delivered = true
		}
	}
	return delivered
}

// addQueues appends the queue groups that the peer must serve. served has those that already get the message. For
// only, see deliverAcrossLeaf.
func (r *leafRoute) addQueues(served []string, only []byte) []string {
	earlier := served
	for _, name := range r.queues {
		if !slices.Contains(earlier, name) && (only == nil || wire.HasQueue(only, name)) {
			served = append(served, name)
		}
	}
	return served
}

// maxLeafLine is the longest protocol line that a peer accepts, in bytes. It is nats-server's default, too.
const maxLeafLine = wire.DefaultMaxBrokerLine

// deliverToLeafConn stages a message for a peer. It drops a message whose payload or line is too large for the peer,
// which would close the connection. It then returns false, except for a participant: after "no responders", a consumer
// would send the message again at once, without end.
func (p *publisher) deliverToLeafConn(lc *leafConn, op *wire.Op, to []byte, queues []string) bool {
	if size := len(op.Content) - len("\r\n"); size > lc.info.MaxPayload && lc.info.MaxPayload > 0 {
		if b := lc.broker; b.deniedSubjects.Allow(maxRefusedLogs, time.Now()) {
			b.log.Warn("a message is too large for the hub", append(lc.logAttrs(),
				"subject", string(to[:min(len(to), maxInfoText)]), "size", size, "max_payload", lc.info.MaxPayload)...)
		}
		return p.client.participant
	}
	size := wire.LeafMsgSize(op, to, queues)
	if line := size - len(op.Content); line > maxLeafLine {
		if b := lc.broker; b.deniedSubjects.Allow(maxRefusedLogs, time.Now()) {
			b.log.Warn("the subjects of a message are too long for a leaf connection", append(lc.logAttrs(),
				"subject", string(to[:min(len(to), maxInfoText)]), "size", line, "limit", maxLeafLine)...)
		}
		return p.client.participant
	}
	s := p.memberStage(lc.client)
	p.reserve(s, size+len(wire.PingLine))
	s.buf = wire.AppendLeafMsg(s.buf, op, to, queues)
	s.delivered.addMessage(op.Content)
	if lc.sinceLastPing.Add(int64(size)) >= pingEveryBytes {
		lc.sinceLastPing.Store(0)
		s.buf = append(s.buf, wire.PingLine...)
	}
	if len(s.buf) >= stageFull || p.staged >= maxStaged {
		p.flush()
	}
	return true
}

// A cluster with gateways puts this prefix and two hashes before reply subjects. Clients must not see them.
const (
	gatewayReplyPrefix = "_GR_."
	gatewayReplyLength = len("_GR_.123456.123456.")
)

// publishForLeafConn delivers a message from a peer. It drops the message if the broker does not import its
// subject. A hub sends such messages if a wildcard subscription matches them.
func (p *publisher) publishForLeafConn(lc *leafConn, op *wire.Op) {
	p.published.addMessage(op.Content)
	if len(op.Reply) > gatewayReplyLength && bytes.HasPrefix(op.Reply, []byte(gatewayReplyPrefix)) {
		op.Reply, op.Tail = op.Reply[gatewayReplyLength:], nil
	}
	r := p.lookup(op.SID)
	if r.verdict == denied {
		if lc.isLeafNode { // it has got the permissions in INFO
			p.client.logDenied("publish", op.SID)
		}
		return
	}
	if m := p.routes.mappings.Load(); m != nil {
		if mapped := m.apply(&p.mapped, op.SID); !bytes.Equal(mapped, op.SID) {
			if bytes.Equal(op.Subject, op.SID) {
				op.Subject = mapped
			}
			op.SID, op.Queue = mapped, nil // the peer does not know the queue groups of the new subject
			r = p.lookup(mapped)
		}
	}
	if trust := lc.trustOf(r, op); trust < mayRequest {
		p.deliverAll(r, op, trust, p.client)
		return
	}
	p.deliverRoute(r, op, p.client)
}
