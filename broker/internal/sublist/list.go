package sublist

//vigil:pure

import (
	"strings"

	"vigil/internal/protocol/subject"
)

// List finds the subscriptions that match a subject. It is a plain data structure: callers that
// share a list need a lock. The zero value is empty and ready to use.
//
// Most subscriptions have no wildcards. They are in a map, so a look-up takes one step, however
// many there are. The others are in a tree with one level per token. The tree has nodes only where
// the subjects of subscriptions differ. For example, with subscriptions to a.*.x, a.*.y and b.*.z:
//
//	root ─┬─ a ─── * ─┬─ x    a.*.x
//	      │           └─ y    a.*.y
//	      └─ b                b.*.z, the only subject that begins with b
//
// A message to b.1.z leads to b, and there Find compares the other tokens with *.z. So a look-up
// takes few steps. That matters because each step can miss the CPU's cache. It also saves memory.
type List[O any] struct {
	literal keyedSet[*Sub[O], subjectKey[O]] // without wildcards: the first subscription by subject
	root    node[O]
	count   int // subscriptions
	// groups are the queue groups, by subject and name, see appendGroupKey. Each has a single entry in
	// literal or root.
	groups keyedSet[*Group[O], groupKey[O]]
}

// node is a place in the tree for subjects that begin with the same tokens and then differ. Several
// subscriptions can have the same subject. They are a linked list, and the tree has the first one.
type node[O any] struct {
	children     keyedSet[child[O], tokenKey[O]] // by the next token, unless it is a wildcard
	star         branch[O]                       // the next token is *
	exact        *Sub[O]                         // the subject ends here
	fullWildcard *Sub[O]                         // the next token is >, which is always the last one
}

// child is the branch for a token.
type child[O any] struct {
	token string
	branch[O]
}

// branch is the part of the tree below one more token. It is empty, or has a single subject, or a
// node for several subjects.
type branch[O any] struct {
	only *Sub[O]  // for the single subject; nil unless there is exactly one
	node *node[O] // nil unless there are several subjects
}

// Match holds the subscriptions that match a subject.
type Match[O any] struct {
	router *List[O]  // where the subscriptions are
	Plain  []*Sub[O] // those without a queue group
	Groups []MatchedGroup[O]
	// byName maps names to indexes of groups. It is nil while there are few groups.
	byName map[string]int
}

// MatchedGroup is a queue group that matches a subject. Its members may be subscribed to different
// subjects, such as orders.new and orders.*. There is a part for each of them.
type MatchedGroup[O any] struct {
	Name  string
	Parts []*Group[O]
}

// Len returns the number of subscriptions.
func (r *List[O]) Len() int { return r.count }

// Insert adds s. It reports whether cached routes have to change. They stay valid if s joins a queue
// group that already has members.
func (r *List[O]) Insert(s *Sub[O]) (changed bool) {
	r.count++
	if s.Queue() == "" {
		r.insertEntry(s)
		return true
	}
	var buf [groupKeySize]byte
	key := appendGroupKey(buf[:0], s)
	g := r.groups.Get(key)
	if g == nil {
		g = newQueueGroup[O](string(key), len(s.Subject()))
		r.groups.Put(g)
		r.insertEntry(&g.entry)
		changed = true
	}
	g.add(s)
	return changed
}

// groupKeySize is the length up to which the key of a queue group needs no allocation.
const groupKeySize = 128

// insertEntry adds a plain subscription or the entry of a queue group.
func (r *List[O]) insertEntry(s *Sub[O]) {
	if !subject.HasWildcard(s.Subject()) {
		if first := r.literal.Get([]byte(s.Subject())); first != nil {
			s.link(first)
			return
		}
		r.literal.Put(s)
		return
	}
	r.root.insert(s, 0)
}

// Remove removes s. It does nothing if s is not in the list. Like Insert, it reports whether
// cached routes have to change.
func (r *List[O]) Remove(s *Sub[O]) (changed bool) {
	if s.Queue() == "" {
		changed = r.removeEntry(s)
		if changed {
			r.count--
		}
		return changed
	}
	var buf [groupKeySize]byte
	g := r.groups.Get(appendGroupKey(buf[:0], s))
	if g == nil {
		return false
	}
	wasMember := g.remove(s)
	if !wasMember {
		return false
	}
	r.count--
	if g.count > 0 {
		return false
	}
	r.removeEntry(&g.entry)
	r.groups.Remove(g.entry.text)
	return true // the group is gone; a new member would be in a new group
}

// removeEntry removes what insertEntry has added, and reports whether it was there.
func (r *List[O]) removeEntry(s *Sub[O]) bool {
	if !subject.HasWildcard(s.Subject()) {
		first := r.literal.Get([]byte(s.Subject()))
		if !s.linked(first) {
			return false
		}
		switch newFirst := s.unlink(first); {
		case newFirst == nil:
			r.literal.Remove(s.Subject())
		case newFirst != first:
			r.literal.Put(newFirst)
		}
		return true
	}
	return r.root.remove(s, 0)
}

// The subscriptions to one subject are a linked list. The list holds the first one,
// whose prev is nil.

// link inserts s into the list after first.
func (s *Sub[O]) link(first *Sub[O]) {
	s.prev, s.next = first, first.next
	if s.next != nil {
		s.next.prev = s
	}
	first.next = s
}

// linked reports whether s is in the list. first is the start of the list for its subject.
func (s *Sub[O]) linked(first *Sub[O]) bool {
	return first == s || first != nil && s.prev != nil
}

// unlink removes s from the list that starts with first. It returns the new start of the list, or
// nil if the list is empty now.
func (s *Sub[O]) unlink(first *Sub[O]) *Sub[O] {
	if first == s {
		first = s.next
	}
	if s.prev != nil {
		s.prev.next = s.next
	}
	if s.next != nil {
		s.next.prev = s.prev
	}
	s.prev, s.next = nil, nil
	return first
}

// linkInto inserts s into the list that starts with *first. The list may be empty.
func (s *Sub[O]) linkInto(first **Sub[O]) {
	if *first == nil {
		*first = s
		return
	}
	s.link(*first)
}

// insert adds s to the tree below n. n is the node for the tokens before byte pos of the subject of s.
func (n *node[O]) insert(s *Sub[O], pos int) {
	for {
		token, rest, more := subject.Cut(s.Subject()[pos:])
		if !more && token == ">" {
			s.linkInto(&n.fullWildcard)
			return
		}
		b := n.branch(token)
		switch {
		case b.only == nil && b.node == nil:
			n.set(token, branch[O]{only: s})
			return
		case b.only != nil && b.only.Subject() == s.Subject():
			s.link(b.only)
			return
		case b.only != nil: // another subject: a node separates the two
			fork := new(node[O])
			fork.adopt(b.only, pos+len(token)+1)
			b = branch[O]{node: fork}
			// The token is a part of the string of s. Without the clone, the node would keep that
			// string in memory after s is removed.
			n.set(strings.Clone(token), b)
		}
		if !more {
			s.linkInto(&b.node.exact)
			return
		}
		n, pos = b.node, len(s.Subject())-len(rest)
	}
}

// adopt adds the list that starts with first to n, which is empty. pos is as in insert. It is after the
// subject's end if the subject has no more tokens.
func (n *node[O]) adopt(first *Sub[O], pos int) {
	if pos > len(first.Subject()) {
		n.exact = first
		return
	}
	switch token, _, more := subject.Cut(first.Subject()[pos:]); {
	case !more && token == ">":
		n.fullWildcard = first
	default:
		n.set(token, branch[O]{only: first})
	}
}

// branch returns the part of the tree below a token.
func (n *node[O]) branch(token string) branch[O] {
	if token == "*" {
		return n.star
	}
	return n.children.Get([]byte(token)).branch
}

// set makes b the part of the tree below a token.
func (n *node[O]) set(token string, b branch[O]) {
	switch {
	case token == "*":
		n.star = b
	case b == branch[O]{}:
		n.children.Remove(token)
	default:
		n.children.Put(child[O]{token, b})
	}
}

// remove removes s from the tree below n, and reports whether it was there. pos is as in insert. If
// a node below n then has only one subject left, remove replaces the node by that subject. The
// recursion is as deep as the subject has tokens, which MaxControlLine limits.
func (n *node[O]) remove(s *Sub[O], pos int) bool {
	token, rest, more := subject.Cut(s.Subject()[pos:])
	if !more && token == ">" {
		return s.unlinkFrom(&n.fullWildcard)
	}
	b := n.branch(token)
	old := b
	var found bool
	switch {
	case b.node == nil:
		found = s.unlinkFrom(&b.only)
	case !more:
		found = s.unlinkFrom(&b.node.exact)
	default:
		found = b.node.remove(s, len(s.Subject())-len(rest))
	}
	if !found {
		return false
	}
	if b.node != nil {
		if first, ok := b.node.single(); ok {
			b = branch[O]{only: first}
		}
	}
	if b != old {
		if b.only != nil { // the key must not refer to the string of s, which would stay in memory
			token = b.only.Subject()[pos : pos+len(token)]
		}
		n.set(token, b)
	}
	return true
}

// unlinkFrom removes s from the list that starts with *first, and reports whether it was there.
func (s *Sub[O]) unlinkFrom(first **Sub[O]) bool {
	if !s.linked(*first) {
		return false
	}
	*first = s.unlink(*first)
	return true
}

// single returns the first subscription to the only subject below n. ok is false if there are
// several subjects, or none.
func (n *node[O]) single() (first *Sub[O], ok bool) {
	lists := [...]*Sub[O]{n.exact, n.fullWildcard, n.star.only}
	count := n.children.Len()
	if n.star.node != nil {
		return nil, false
	}
	for _, s := range lists {
		if s != nil {
			first = s
			count++
		}
	}
	if count != 1 {
		return nil, false
	}
	for b := range n.children.Values() { // at most one, because count is 1
		first = b.only
	}
	return first, first != nil
}

func (n *node[O]) empty() bool {
	return n.children.Len() == 0 && n.star == branch[O]{} && n.exact == nil && n.fullWildcard == nil
}

// Find collects the subscriptions that match a published subject into m, which must be empty. A
// subject with an empty token matches nothing.
func (r *List[O]) Find(published []byte, m *Match[O]) {
	m.router = r
	m.add(r.literal.Get(published))
	if r.root.empty() {
		return
	}
	// Return if there is an empty token, as in "a..b".
	for token, rest, more := subject.Cut(published); ; token, rest, more = subject.Cut(rest) {
		if len(token) == 0 {
			return
		}
		if !more {
			break
		}
	}
	r.root.collect(0, published, m)
}

// HasLiteral reports whether a published subject has a subscription without wildcards.
func (r *List[O]) HasLiteral(published []byte) bool { return r.literal.Get(published) != nil }

// MayNameLastToken returns false if the same wildcard subscriptions match a published subject with any last token.
func (r *List[O]) MayNameLastToken(published []byte) bool {
	return branch[O]{node: &r.root}.mayNameLastToken(published)
}

func (b branch[O]) mayNameLastToken(rest []byte) bool {
	if b.only != nil {
		// _INBOX.*.1.> does not match a subject of three tokens, so a wildcard at the end is enough.
		return !strings.HasSuffix(b.only.Subject(), ".*") && !strings.HasSuffix(b.only.Subject(), ".>")
	}
	if b.node == nil {
		return false
	}
	token, rest, more := subject.Cut(rest)
	if !more {
		return b.node.children.Len() > 0
	}
	return b.node.children.Get(token).mayNameLastToken(rest) || b.node.star.mayNameLastToken(rest)
}

// Reset empties m and keeps its memory for the next use.
func (m *Match[O]) Reset() {
	clear(m.Plain)
	clear(m.Groups)
	m.Plain, m.Groups, m.byName = m.Plain[:0], m.Groups[:0], nil
}

// collect collects the subscriptions below n that match. rest is the part of the published subject
// after the tokens that led to n. pos is where the part after these tokens begins in the subjects of
// subscriptions. Because of wildcards, it can begin elsewhere in the published subject: x is at byte 4
// of a.*.x, but at byte 6 of a.100.x.
func (n *node[O]) collect(pos int, rest []byte, m *Match[O]) {
	token, rest, more := subject.Cut(rest)
	m.add(n.fullWildcard)
	n.children.Get(token).collect(pos+len(token)+1, rest, more, m)
	n.star.collect(pos+len("*."), rest, more, m)
}

// collect is like that of node. more is false if the published subject has no more tokens.
func (b branch[O]) collect(pos int, rest []byte, more bool, m *Match[O]) {
	switch {
	case b.only != nil:
		if b.only.matchesRest(pos, rest, more) {
			m.add(b.only)
		}
	case b.node == nil: // no subscription has this token here
	case more:
		b.node.collect(pos, rest, m)
	default:
		m.add(b.node.exact)
	}
}

// matchesRest reports whether the subscription's subject, from byte pos on, matches the rest of a
// published subject. more is false if there is no rest.
func (s *Sub[O]) matchesRest(pos int, rest []byte, more bool) bool {
	if pos > len(s.Subject()) {
		return !more
	}
	return more && subject.Match(s.Subject()[pos:], rest)
}

// Each calls f for every subscription.
func (m *Match[O]) Each(f func(*Sub[O])) {
	for _, s := range m.Plain {
		f(s)
	}
	for i := range m.Groups {
		m.Groups[i].Each(f)
	}
}

// Each calls f for every member of the group.
func (g *MatchedGroup[O]) Each(f func(*Sub[O])) {
	for _, part := range g.Parts {
		part.Each(f)
	}
}

// add adds the subscriptions and queue groups in the list that starts with s.
func (m *Match[O]) add(s *Sub[O]) {
	for ; s != nil; s = s.next {
		if s.Queue() == "" {
			m.Plain = append(m.Plain, s)
			continue
		}
		part := m.router.groups.Get([]byte(s.text)) // s is the entry of a queue group
		g := m.group(part.name())
		g.Parts = append(g.Parts, part)
	}
}

// manyGroups is the number of queue groups above which a map is faster than a list.
const manyGroups = 8

// group returns the matched queue group with a name, and adds it if necessary.
func (m *Match[O]) group(name string) *MatchedGroup[O] {
	if m.byName != nil {
		if i, ok := m.byName[name]; ok {
			return &m.Groups[i]
		}
	} else {
		for i := range m.Groups {
			if m.Groups[i].Name == name {
				return &m.Groups[i]
			}
		}
	}
	m.Groups = append(m.Groups, MatchedGroup[O]{Name: name})
	last := len(m.Groups) - 1
	switch {
	case m.byName != nil:
		m.byName[name] = last
	case last == manyGroups:
		m.byName = make(map[string]int, 2*manyGroups)
		for i := range m.Groups {
			m.byName[m.Groups[i].Name] = i
		}
	}
	return &m.Groups[last]
}

// Each calls f for every subscription in the list.
func (r *List[O]) Each(f func(*Sub[O])) {
	eachPlain := func(first *Sub[O]) {
		for s := first; s != nil; s = s.next {
			if s.Queue() == "" {
				f(s)
			}
		}
	}
	for first := range r.literal.Values() {
		eachPlain(first)
	}
	branch[O]{node: &r.root}.eachList(eachPlain)
	for g := range r.groups.Values() {
		g.Each(f)
	}
}

// eachList calls f with the first subscription to each subject in the branch, and sometimes with nil.
func (b branch[O]) eachList(f func(first *Sub[O])) {
	f(b.only)
	if n := b.node; n != nil {
		f(n.exact)
		f(n.fullWildcard)
		n.star.eachList(f)
		for child := range n.children.Values() {
			child.eachList(f)
		}
	}
}
