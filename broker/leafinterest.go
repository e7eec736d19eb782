package broker

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"vigil/broker/internal/mem"
	"vigil/broker/internal/sublist"
	"vigil/internal/subject"
	"vigil/internal/wire"
)

// leafInterest has the subscriptions that a peer and the broker have announced to each other.
//
// The peer's subscriptions have a router of their own. So the peer gets one copy of a message however many of
// them match, and its queue groups do not compete with local members.
type leafInterest struct {
	router    router
	announced map[interest]int // the number of local subscriptions
	linked    []string         // the subjects that announceLinks has announced
	subBytes  int              // length of the peer's subjects and queue groups
	changes   []byte           // LS+ and LS- that are not sent yet; a pooled buffer, or nil
}

// interest is a subject and a queue group, which is "" for plain subscriptions.
type interest struct{ subject, queue string }

const (
	// Each server subscribes to a subject with loopPrefix, and the others pass this subscription on. If it
	// comes back, the connections form a loop.
	loopPrefix = "$LDS."
	// maxLeafSubscriptions limits the subscriptions of a peer. They need about 1 GB.
	maxLeafSubscriptions = 4 << 20
	// maxLeafInterest limits the subject and the queue group of a subscription together, in bytes. It leaves space for
	// the rest of the LS+ line.
	maxLeafInterest = maxLeafLine - len("LS+   9223372036854775807\r\n")
	// maxLeafSubBytes limits leafInterest.subBytes.
	maxLeafSubBytes = 256 << 20
)

// loopSubject returns the account's subject for detecting loops.
func (lc *leafConn) loopSubject() string {
	return fmt.Sprintf("%s%.22s-%d", loopPrefix, lc.broker.info.ServerID, lc.routes.number)
}

// addLeafConn announces all subscriptions of the account to a new peer, and from then on each change.
func (t *routingTable) addLeafConn(lc *leafConn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	lc.announced = make(map[interest]int)
	lc.announce(interest{subject: lc.loopSubject()}, 1)
	t.router.Each(func(s *subscription) { lc.announce(interest{s.Subject(), s.Queue()}, 1) })
	for _, other := range t.leafConns {
		for s := range other.subs.Values() {
			if lc.gets(s) {
				lc.announce(interest{s.Subject(), s.Queue()}, 1)
			}
		}
	}
	lc.sendChanges()
	t.leafConns = append(t.leafConns, lc)
}

// removeLeafConn removes a peer with its subscriptions.
func (t *routingTable) removeLeafConn(lc *leafConn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leafConns = slices.DeleteFunc(t.leafConns, func(other *leafConn) bool { return other == lc })
	if len(t.leafConns) > 0 {
		for s := range lc.subs.Values() {
			t.announceLocked(s, -1)
		}
	}
	lc.subs, lc.leafInterest = subsBySID{}, leafInterest{}
	t.globalVersion.Add(1)
}

func isLoopSubject(pattern string) bool { return strings.HasPrefix(pattern, loopPrefix) }

// announceLocked informs the peers that a subscription has begun (n is 1) or ended (-1). So an LS+ is queued
// before the messages that the subscriber publishes next, and the reply to its request cannot come too early.
func (t *routingTable) announceLocked(s *subscription, n int) {
	for _, lc := range t.leafConns {
		if lc.gets(s) {
			lc.announce(interest{s.Subject(), s.Queue()}, n)
			lc.sendChanges()
		}
	}
}

// gets reports whether the broker passes a subscription on to the peer.
func (lc *leafConn) gets(s *subscription) bool {
	switch from := s.Owner; {
	case !from.isLeafConn:
		return true
	case lc.sameSide(from):
		return false
	case isLoopSubject(s.Subject()):
		return true
	}
	return !lc.isolated && (lc.isLeafNode || s.Owner.isLeafNode) // the broker does not connect two hubs
}

// sameSide reports whether c is the peer, or a leaf node in the peer's cluster. The servers of a cluster
// already have each other's messages.
func (lc *leafConn) sameSide(c *client) bool {
	return c == lc.client || c.leafCluster != "" && c.leafCluster == lc.leafCluster
}

// mayAnnounce reports whether the peer may get a subscription. A hub closes the connection for a literal subject
// that its user may not subscribe to, even if all users may receive messages with that subject.
func (lc *leafConn) mayAnnounce(pattern string) bool {
	return isLoopSubject(pattern) ||
		lc.imports.AllowsSome(pattern) && (subject.HasWildcard(pattern) || lc.permittedImports.AllowsSome(pattern))
}

// announce adds n to the number of local subscriptions. The caller holds routes.mu, and calls sendChanges afterwards.
func (lc *leafConn) announce(key interest, n int) {
	if !lc.mayAnnounce(key.subject) {
		return
	}
	if size := len(key.subject) + len(key.queue); size > maxLeafInterest { // the peer would close the connection
		if b := lc.broker; n > 0 && b.deniedSubjects.Allow(maxRefusedLogs, time.Now()) {
			b.log.Warn("a subscription is too long for a leaf connection", append(lc.logAttrs(),
				"subject", key.subject[:min(len(key.subject), maxInfoText)], "size", size, "limit", maxLeafInterest)...)
		}
		return
	}
	old := lc.announced[key]
	if lc.announced[key] = old + n; old+n == 0 {
		delete(lc.announced, key)
	}
	if key.queue == "" && old > 0 && old+n > 0 { // the peer needs the number only for queue groups
		return
	}
	if lc.changes == nil {
		lc.changes = mem.Get(mem.MinBuffer)
	}
	if lc.changes = wire.AppendInterest(lc.changes, key.subject, key.queue, old+n); len(lc.changes) >= writeChunk {
		lc.sendChanges()
	}
}

func (lc *leafConn) sendChanges() {
	if lc.changes != nil {
		lc.out.SendLater(lc.changes) // the caller holds routes.mu
		lc.changes = nil
	}
}

// announceLinks informs all peers after the rules of accounts have changed.
func (b *Broker) announceLinks() {
	for _, lc := range b.leafConns() {
		lc.announceLinks()
	}
}

// announceLinks announces the subjects that have receivers without a subscription in the account: those of its
// mappings, those that lead to other accounts, and the replies to requests from other accounts.
func (lc *leafConn) announceLinks() {
	lc.linking.Lock()
	defer lc.linking.Unlock()
	t := lc.routes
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
	for _, other := range lc.broker.accounts.all() {
		if other.importsServiceOf(t) {
			patterns = append(patterns, fmt.Sprintf("%s*.%d.>", linkReplyPrefix, other.number)) // see appendReply
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if lc.announced == nil { // the connection has ended
		return
	}
	for _, pattern := range patterns {
		lc.announce(interest{subject: pattern}, 1)
	}
	for _, pattern := range lc.linked {
		lc.announce(interest{subject: pattern}, -1)
	}
	lc.linked = patterns
	lc.sendChanges()
}

// addInterest handles an LS+.
func (lc *leafConn) addInterest(op *wire.Op) error {
	pattern := string(op.Subject)
	if isLoopSubject(pattern) && pattern == lc.loopSubject() {
		lc.sendNow(wire.AppendErr(mem.Get(mem.MinBuffer), fmt.Sprintf("Loop detected for leafnode account=%q", lc.routes.account)))
		return errLoop
	}
	t := lc.routes
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case lc.subs.Get(op.SID) != nil: // a queue group has another number of members
		return nil
	case !subject.ValidSubscribe(op.Subject):
		return fmt.Errorf("LS+ with the invalid subject %.80q", op.Subject)
	case lc.isLeafNode && !isLoopSubject(pattern) && !lc.exports.AllowsSome(pattern):
		return nil // other servers must not send messages for it, or choose its queue group
	case lc.subs.Len() >= lc.maxSubscriptions:
		return fmt.Errorf("more than %d subscriptions", lc.maxSubscriptions)
	case lc.subBytes+len(op.SID) > maxLeafSubBytes:
		return fmt.Errorf("the subjects of the subscriptions have more than %d MiB", maxLeafSubBytes>>20)
	}
	lc.subBytes += len(op.SID)
	s := sublist.NewSub(lc.client, op)
	lc.subs.Put(s)
	lc.router.Insert(s)
	t.invalidateRoutes(s.Subject())
	t.announceLocked(s, 1)
	return nil
}

// removeInterest handles an LS-.
func (lc *leafConn) removeInterest(op *wire.Op) {
	t := lc.routes
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := lc.subs.Get(op.SID); s != nil {
		lc.subBytes -= len(op.SID)
		lc.subs.Remove(s.SID())
		lc.router.Remove(s)
		t.invalidateRoutes(s.Subject())
		t.announceLocked(s, -1)
	}
}

// eachOfPeers calls f for the subscriptions of peers that may get a subject. f must not use the table.
func (t *routingTable) eachOfPeers(published []byte, f func(*subscription)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, lc := range t.leafConns {
		if lc.exports.Allows(published) {
			var m match
			lc.router.Find(published, &m.Match)
			m.Each(f)
		}
	}
}
