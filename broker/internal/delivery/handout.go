package delivery

import (
	"math/rand/v2"
	"slices"

	"vigil/internal/protocol/wire"
)

// A handOut gives one message to the queue groups of one account. Each group gets it once: at a local member, or at one peer.
type handOut struct {
	p       *publisher
	allowed queueFilter
	first   int // the index in p.served at which its groups begin
}

// queueFilter has the names of the queue groups that may get a message, as a peer has sent them. nil allows all groups.
type queueFilter []byte

func (f queueFilter) allows(name string) bool { return f == nil || wire.HasQueue(f, name) }

// servedGroups has the names of the queue groups that have got a message. A handOut that begins during another one appends to
// that one's names.
type servedGroups struct{ names []string }

func (p *publisher) beginHandOut(allowed queueFilter) handOut {
	if p.served == nil {
		p.served = new(servedGroups)
	}
	return handOut{p, allowed, len(p.served.names)}
}

// end forgets the served groups. Without that, they also count for the handOut during which this one has begun.
func (h handOut) end() { h.p.served.names = h.p.served.names[:h.first] }

func (h handOut) served() []string { return h.p.served.names[h.first:] }

func (h handOut) markServed(names ...string) { h.p.served.names = append(h.p.served.names, names...) }

// toMember stages a message for a local member of a group. A member has priority over the peers, unless all are suspect.
func (h handOut) toMember(g *groupRoute, peers []leafRoute, op *wire.Op, sender *Endpoint) (delivered bool) {
	if !h.allowed.allows(g.Name) || h.p.prefersPeer(g, peers) {
		return false
	}
	delivered = h.p.deliverToGroup(g, op, sender)
	if delivered {
		h.markServed(g.Name)
	}
	return delivered
}

// toPeers stages a message for the plain subscribers of the peers, and for the groups that are not served yet.
func (h handOut) toPeers(peers []leafRoute, destination []byte, op *wire.Op) (delivered bool) {
	// The first peer with members gets a group's message. In a random order, all of them get a share.
	hasQueues := func(r leafRoute) bool { return len(r.queues) > 0 }
	if len(peers) > 1 && slices.ContainsFunc(peers, hasQueues) {
		rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	}
	for i := range peers {
		r := &peers[i]
		if r.hidesStored(op) {
			h.p.wasHidden = true
			continue
		}
		queues := h.assignTo(r)
		if r.plain || len(queues) > 0 {
			to := destination
			if r.viaGateway != nil {
				to = r.viaGateway
			}
			delivered = h.p.deliverToPeer(r.peer, op, to, queues) || delivered
		}
	}
	return delivered
}

// assignTo returns the groups that a peer must serve, and marks them as served.
func (h handOut) assignTo(r *leafRoute) (queues []string) {
	byOthers := h.served()
	for _, name := range r.reachableQueues() {
		if !slices.Contains(byOthers, name) && h.allowed.allows(name) {
			h.markServed(name)
		}
	}
	return h.served()[len(byOthers):]
}

// prefersPeer reports whether a peer must serve a queue group: it has members, and no local member is healthy.
func (p *publisher) prefersPeer(g *groupRoute, peers []leafRoute) bool {
	hasMembers := func(r leafRoute) bool { return slices.Contains(r.reachableQueues(), g.Name) }
	if !slices.ContainsFunc(peers, hasMembers) {
		return false
	}
	local := g.choose(&p.client.Watch)
	return local == nil || local.Owner.Watch.IsSuspect()
}
