package broker

import (
	"bytes"
	"slices"
	"time"

	"vigil/internal/wire"
)

// hubRoute is a hub that has subscribers for a subject.
type hubRoute struct {
	hub    *hub
	plain  bool     // some subscribers have no queue group
	queues []string // the queue groups
}

// pingEveryBytes is the amount of messages after which the hub gets a PING. On a slow connection, much output
// can wait in the buffers of kernels and proxies. The PONGs then show that the hub still reads: at 100 kB/s,
// there is one every 0.65 s.
const pingEveryBytes = 64 << 10

// matchHubsLocked sets m.hubs. m must be empty.
func (t *routingTable) matchHubsLocked(published []byte, m *match) {
	hubs := m.hubs
	for _, h := range t.hubs {
		h.router.match(published, m)
		if len(m.plain)+len(m.groups) > 0 && h.exports.allows(published) {
			r := hubRoute{hub: h, plain: len(m.plain) > 0}
			for _, g := range m.groups {
				r.queues = append(r.queues, g.name)
			}
			hubs = append(hubs, r)
		}
		m.reset()
	}
	m.hubs = hubs
}

// destination returns the subject whose subscribers get a message. Participants and hubs put it into SID,
// because the subscribers may see another subject, see publishForParticipant.
func destination(op *wire.Op) []byte {
	if op.Kind == wire.Msg || op.Kind == wire.HMsg {
		return op.SID
	}
	return op.Subject
}

// deliverAcrossLeaf stages a message for queue groups and hubs. to is its destination. If only is not nil, it
// has the queue groups that may get the message, see wire.HasQueue.
//
// Each queue group gets the message once. A local member has priority, unless all of them are suspect.
func (p *publisher) deliverAcrossLeaf(groups []groupRoute, hubs []hubRoute, to, only []byte, op *wire.Op, sender *client) (delivered bool) {
	served := p.servedQueues[:0]
	for i := range groups {
		g := &groups[i]
		if only != nil && !wire.HasQueue(only, g.name) {
			continue
		}
		if slices.ContainsFunc(hubs, func(r hubRoute) bool { return slices.Contains(r.queues, g.name) }) {
			if s := g.choose(p.client.broker); s == nil || s.owner.suspect.Load() {
				continue
			}
		}
		if p.deliverToGroup(g, op, sender) {
			served, delivered = append(served, g.name), true
		}
	}
	for i := range hubs {
		r, first := &hubs[i], len(served)
		served = r.addQueues(served, only)
		if queues := served[first:]; (r.plain || len(queues) > 0) && p.deliverToHub(r.hub, op, to, queues) {
			delivered = true
		}
	}
	p.servedQueues = served
	return delivered
}

// addQueues appends the queue groups that the hub must serve. served has those that already get the message. For
// only, see deliverAcrossLeaf.
func (r *hubRoute) addQueues(served []string, only []byte) []string {
	earlier := served
	for _, name := range r.queues {
		if !slices.Contains(earlier, name) && (only == nil || wire.HasQueue(only, name)) {
			served = append(served, name)
		}
	}
	return served
}

// deliverToHub stages a message for a hub. It drops a message that is too large for the hub, which would close
// the connection. It then returns false, except for a participant: after "no responders", a consumer would send
// the message again at once, without end.
func (p *publisher) deliverToHub(h *hub, op *wire.Op, to []byte, queues []string) bool {
	if size := len(op.Content) - len("\r\n"); size > h.info.MaxPayload && h.info.MaxPayload > 0 {
		if b := h.broker; b.deniedSubjects.allow(maxRefusedLogs, time.Now()) {
			b.log.Warn("a message is too large for the hub", append(h.logAttrs(),
				"subject", string(to[:min(len(to), maxInfoText)]), "size", size, "max_payload", h.info.MaxPayload)...)
		}
		return p.client.participant
	}
	s, size := p.memberStage(h.client), wire.LeafMsgSize(op, to, queues)
	p.reserve(s, size+len(wire.PingLine))
	s.buf = wire.AppendLeafMsg(s.buf, op, to, queues)
	s.delivered.addMessage(op.Content)
	if h.sinceLastPing.Add(int64(size)) >= pingEveryBytes {
		h.sinceLastPing.Store(0)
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

// publishForHub delivers a message from a hub. It drops the message if the broker does not import its
// subject. The hub sends such messages if a wildcard subscription matches them.
func (p *publisher) publishForHub(op *wire.Op) {
	p.published.addMessage(op.Content)
	if len(op.Reply) > gatewayReplyLength && bytes.HasPrefix(op.Reply, []byte(gatewayReplyPrefix)) {
		op.Reply, op.Tail = op.Reply[gatewayReplyLength:], nil
	}
	r := p.lookup(op.SID)
	if r.verdict == denied {
		return
	}
	if m := p.routes.mappings.Load(); m != nil {
		if mapped := m.apply(&p.mapped, op.SID); !bytes.Equal(mapped, op.SID) {
			if bytes.Equal(op.Subject, op.SID) {
				op.Subject = mapped
			}
			op.SID, op.Queue = mapped, nil // the hub does not know the queue groups of the new subject
			r = p.lookup(mapped)
		}
	}
	p.deliverRoute(r, op, p.client)
}
