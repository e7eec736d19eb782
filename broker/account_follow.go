package broker

import (
	"bytes"
	"slices"

	"vigil/broker/internal/delivery"
	"vigil/internal/protocol/wire"
)

// routeLinks are the links for one subject of a client. They implement [delivery.Links].
type routeLinks struct {
	accounts *accounts
	system   *system
	client   *client
	from     *accountState
	links    []accountLink
	alias    []byte // of the subject, if the client has named the JetStream domain
}

func (r *routeLinks) Follow(destination []byte, op wire.Op, origin delivery.Origin) (delivered bool) {
	for i := range r.links {
		delivered = r.follow(&r.links[i], []*accountState{r.from}, destination, &op, origin) || delivered
	}
	return delivered
}

func (r *routeLinks) HasService() bool {
	return slices.ContainsFunc(r.links, func(l accountLink) bool { return l.service })
}

func (r *routeLinks) EachImport(published []byte, f func(account string, mapped []byte, isService bool)) {
	for i := range r.links {
		if l := &r.links[i]; l.reply == nil {
			if mapped, _, ok := l.subject(published); ok {
				f(l.to.name, mapped, l.service)
			}
		}
	}
}

// follow delivers a message to the subscribers in the other account of a link. path has the accounts that the
// message has passed. The link is in the last of them, and target is the subject in that account. follow calls
// itself if a request or a reply must go on to a further account.
func (r *routeLinks) follow(l *accountLink, path []*accountState, target []byte, op *wire.Op, origin delivery.Origin) (delivered bool) {
	a, c, from := r.accounts, r.client, path[len(path)-1]
	mapped, alias, ok := l.subject(target)
	if !ok {
		c.LogDenied(delivery.MapTooLong, target)
		return false
	}
	if l.service && !origin.MayCallService(mapped) {
		c.LogDenied("publish", op.Subject)
		return false
	}
	if l.request != 0 {
		accepted := a.acceptReply(c, l.request, op)
		if !accepted {
			return false
		}
	}
	// The imported service may be a request to the broker itself. The answer goes directly to the client.
	if l.service {
		if found := r.system.findRequest(mapped, l.to.name); found != nil {
			request := *op
			request.Subject, request.Reply = mapped, a.firstReply(op.Reply, path)
			r.system.answer(c, found, &request, l.to.name)
			return true
		}
	}
	forwarded := *op
	if l.service {
		forwarded = identifyRequest(c, op, path, l.share)
	}
	var request uint64
	if l.replies != nil {
		request = a.trackRequest(c, l, from, op)
		defer func() {
			if request != 0 && !delivered {
				a.failRequest(request, noService)
			}
		}()
	}
	forwarded.Tail = nil // Tail contains the old reply subject, so deliver must not copy it
	// Usually op.Subject is target, and subscribers get the mapped subject. But a stream sends a message to
	// a target such as an inbox, and the message keeps its own subject.
	if bytes.Equal(op.Subject, target) {
		forwarded.Subject = mapped
	}
	// A request needs a reply subject that leads back to its account. So does a reply that has a reply
	// subject of its own, unless that is the subject for a JetStream ack.
	needsWayBack := l.service || (l.reply != nil && !bytes.HasPrefix(op.Reply, []byte("$JS.ACK.")))
	if len(op.Reply) > 0 && needsWayBack {
		forwarded.Reply = a.appendReply(nil, l.to, from, request, op.Reply)
		if len(forwarded.Reply) > a.settings.cfg().MaxControlLine/2 {
			return false // a client could not answer: its PUB would be longer than MaxControlLine
		}
	}
	if !needsWayBack && l.to.isUnsafeReply(op.Reply) {
		forwarded.Reply = nil // a subscriber's reply would command JetStream with the rights of its own account
	}
	switch {
	case l.service: // a request keeps its trust
	case l.reply != nil:
		origin = origin.AsReply()
	default:
		origin = origin.AsImport()
	}
	checkedAlias := alias
	if alias == nil && len(path) == 1 && bytes.Equal(mapped, target) { // the permissions in the other account may name the domain, too
		checkedAlias = r.alias
	}
	delivered = c.DeliverIn(l.to.Table, mapped, checkedAlias, &forwarded, origin)
	if !l.service && l.reply == nil {
		return delivered // saves the search for links
	}
	for _, next := range a.linksOf(l.to, mapped, alias) {
		next.share = l.share // the client's own account decides about its details
		if l.continuesWith(&next, path) {
			delivered = r.follow(&next, append(path, l.to), mapped, &forwarded, origin) || delivered
		}
	}
	return delivered
}
