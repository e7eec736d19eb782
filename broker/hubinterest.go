package broker

import (
	"fmt"
	"slices"
	"strings"

	"vigil/internal/subject"
	"vigil/internal/wire"
)

// hubInterest has the subscriptions that a hub and the broker have announced to each other.
//
// The hub's subscriptions have a router of their own. So the hub gets one copy of a message however many of
// them match, and its queue groups do not compete with local members.
type hubInterest struct {
	router    router
	announced map[interest]int // the number of local subscriptions
	linked    []string         // the subjects that announceLinks has announced
	changes   []byte           // LS+ and LS- that are not sent yet; a pooled buffer, or nil
}

// interest is a subject and a queue group, which is "" for plain subscriptions.
type interest struct{ subject, queue string }

const (
	// Each server subscribes to a subject with loopPrefix, and the others pass this subscription on. If it
	// comes back, the connections form a loop.
	loopPrefix = "$LDS."
	// maxHubSubscriptions limits the subscriptions of a hub. They need about 1 GB.
	maxHubSubscriptions = 4 << 20
)

// hubSubjects are the subjects that may cross the connection in one direction.
type hubSubjects Subjects

// newHubSubjects adds deny to the permissions of the hub's user. The hub permits the subjects in exempt to all users.
func newHubSubjects(permitted Subjects, deny []string, exempt ...string) hubSubjects {
	s := hubSubjects{Deny: slices.Concat(permitted.Deny, deny)}
	if len(permitted.Allow) > 0 {
		s.Allow = slices.Concat(permitted.Allow, exempt)
	}
	return s
}

// allows reports whether a published subject may cross.
func (s *hubSubjects) allows(published []byte) bool {
	matches := func(pattern string) bool { return subject.Match(pattern, published) }
	return (s.Allow == nil || slices.ContainsFunc(s.Allow, matches)) && !slices.ContainsFunc(s.Deny, matches)
}

// allowsSome reports whether some of the subjects that match a pattern may cross.
func (s *hubSubjects) allowsSome(pattern string) bool {
	allowed := s.Allow == nil || slices.ContainsFunc(s.Allow, func(allow string) bool { return subject.Overlap(allow, pattern) })
	return allowed && !slices.ContainsFunc(s.Deny, func(deny string) bool { return subject.Covers(deny, pattern) })
}

// loopSubject returns the account's subject for detecting loops.
func (h *hub) loopSubject() string {
	return fmt.Sprintf("%s%.22s-%d", loopPrefix, h.broker.info.ServerID, h.routes.number)
}

// addHub announces all subscriptions of the account to a new hub, and from then on each change.
func (t *routingTable) addHub(h *hub) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h.announced = make(map[interest]int)
	h.announce(interest{subject: h.loopSubject()}, 1)
	t.router.each(func(s *subscription) { h.announce(interest{s.subject(), s.queue()}, 1) })
	for _, other := range t.hubs {
		for s := range other.subs.values() {
			if isLoopSubject(s.subject()) {
				h.announce(interest{s.subject(), s.queue()}, 1)
			}
		}
	}
	h.sendChanges()
	t.hubs = append(t.hubs, h)
}

// removeHub removes a hub with its subscriptions.
func (t *routingTable) removeHub(h *hub) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.hubs = slices.DeleteFunc(t.hubs, func(other *hub) bool { return other == h })
	if len(t.hubs) > 0 {
		for s := range h.subs.values() {
			t.announceLocked(s, -1)
		}
	}
	h.subs, h.hubInterest = stringMap[*subscription]{}, hubInterest{}
	t.globalVersion.Add(1)
}

func isLoopSubject(pattern string) bool { return strings.HasPrefix(pattern, loopPrefix) }

// announceLocked informs the hubs that a subscription has begun (n is 1) or ended (-1). So an LS+ is queued
// before the messages that the subscriber publishes next, and the reply to its request cannot come too early.
// The other hubs get a hub's subscription only if it detects loops.
func (t *routingTable) announceLocked(s *subscription, n int) {
	if s.owner.isHub && !isLoopSubject(s.subject()) {
		return
	}
	for _, h := range t.hubs {
		if h.client != s.owner {
			h.announce(interest{s.subject(), s.queue()}, n)
			h.sendChanges()
		}
	}
}

// mayAnnounce reports whether the hub may get a subscription. The hub closes the connection for a literal subject
// that its user may not subscribe to, even if all users may receive messages with that subject.
func (h *hub) mayAnnounce(pattern string) bool {
	if isLoopSubject(pattern) {
		return true
	}
	permitted := newHubSubjects(h.info.Import, nil)
	return h.imports.allowsSome(pattern) && (subject.HasWildcard(pattern) || permitted.allowsSome(pattern))
}

// announce adds n to the number of local subscriptions. The caller holds routes.mu, and calls sendChanges afterwards.
func (h *hub) announce(key interest, n int) {
	if !h.mayAnnounce(key.subject) {
		return
	}
	old := h.announced[key]
	if h.announced[key] = old + n; old+n == 0 {
		delete(h.announced, key)
	}
	if key.queue == "" && old > 0 && old+n > 0 { // the hub needs the number only for queue groups
		return
	}
	if h.changes == nil {
		h.changes = getBuffer(minBuffer)
	}
	if h.changes = wire.AppendInterest(h.changes, key.subject, key.queue, old+n); len(h.changes) >= writeChunk {
		h.sendChanges()
	}
}

func (h *hub) sendChanges() {
	if h.changes != nil {
		h.sendNow(h.changes) // does not write: a plainTransport has a goroutine for that
		h.changes = nil
	}
}

// announceLinks informs all hubs after the rules of accounts have changed.
func (b *Broker) announceLinks() {
	for _, h := range b.hubs() {
		h.announceLinks()
	}
}

// announceLinks announces the subjects that have receivers without a subscription in the account: those of its
// mappings, those that lead to other accounts, and the replies to requests from other accounts.
func (h *hub) announceLinks() {
	h.linking.Lock()
	defer h.linking.Unlock()
	t := h.routes
	var patterns []string
	if links := t.links.Load(); links != nil {
		for _, l := range *links {
			patterns = append(patterns, l.pattern)
		}
	}
	if mappings := t.mappings.Load(); mappings != nil {
		for _, m := range *mappings {
			patterns = append(patterns, m.pattern)
		}
	}
	for _, other := range h.broker.accounts.all() {
		if other.importsServiceOf(t) {
			patterns = append(patterns, fmt.Sprintf("%s*.%d.>", linkReplyPrefix, other.number)) // see appendReply
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if h.announced == nil { // the connection has ended
		return
	}
	for _, pattern := range patterns {
		h.announce(interest{subject: pattern}, 1)
	}
	for _, pattern := range h.linked {
		h.announce(interest{subject: pattern}, -1)
	}
	h.linked = patterns
	h.sendChanges()
}

// addInterest handles an LS+.
func (h *hub) addInterest(op *wire.Op) error {
	if pattern := string(op.Subject); isLoopSubject(pattern) && pattern == h.loopSubject() {
		h.sendNow(wire.AppendErr(getBuffer(minBuffer), fmt.Sprintf("Loop detected for leafnode account=%q", h.routes.account)))
		return errLoop
	}
	t := h.routes
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case h.subs.get(op.SID) != nil: // a queue group has another number of members
		return nil
	case !subject.ValidSubscribe(op.Subject):
		return fmt.Errorf("LS+ with the invalid subject %.80q", op.Subject)
	case h.subs.len() >= maxHubSubscriptions:
		return fmt.Errorf("the hub has more than %d subscriptions", maxHubSubscriptions)
	}
	s := newSubscription(h.client, op)
	h.subs.set(s.sid(), s)
	h.router.insert(s)
	t.invalidateRoutes(s.subject())
	t.announceLocked(s, 1)
	return nil
}

// removeInterest handles an LS-.
func (h *hub) removeInterest(op *wire.Op) {
	t := h.routes
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := h.subs.get(op.SID); s != nil {
		h.subs.remove(s.sid())
		h.router.remove(s)
		t.invalidateRoutes(s.subject())
		t.announceLocked(s, -1)
	}
}

// eachOfHubs calls f for the subscriptions of hubs that may get a subject. f must not use the table.
func (t *routingTable) eachOfHubs(published []byte, f func(*subscription)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, h := range t.hubs {
		if h.exports.allows(published) {
			var m match
			h.router.match(published, &m)
			m.each(f)
		}
	}
}

// each calls f for every subscription in the router.
func (r *router) each(f func(*subscription)) {
	eachPlain := func(first *subscription) {
		for s := first; s != nil; s = s.next {
			if s.queue() == "" {
				f(s)
			}
		}
	}
	for first := range r.literal.values() {
		eachPlain(first)
	}
	branch{node: &r.root}.eachList(eachPlain)
	for g := range r.groups.values() {
		g.each(f)
	}
}

// eachList calls f with the first subscription to each subject in the branch, and sometimes with nil.
func (b branch) eachList(f func(first *subscription)) {
	f(b.only)
	if n := b.node; n != nil {
		f(n.exact)
		f(n.fullWildcard)
		n.star.eachList(f)
		for child := range n.children.values() {
			child.eachList(f)
		}
	}
}
