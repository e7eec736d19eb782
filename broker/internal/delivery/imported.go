package delivery

import "vigil/internal/protocol/subject"

// importedSubs are the subscriptions of an account that overlap with the pattern of some shadows. All peers share them, so that
// a further peer need not read the account's other subscriptions.
type importedSubs struct {
	pattern string
	subs    map[*Sub]bool
	shadows map[*shadow]bool
}

// eachImported calls f for each importedSubs in the tree that s belongs to.
func eachImported(tree *subject.Tree[*importedSubs], s *Sub, f func(*importedSubs)) {
	subject.VisitOverlapping(tree, s.Subject(), func(in *importedSubs) bool {
		if subject.Overlap(s.Subject(), in.pattern) { // a tree compares only the first tokens
			f(in)
		}
		return true
	})
}

// announce records that a subscription has begun (n is 1) or ended (-1), and informs the peers.
func (in *importedSubs) announce(s *Sub, n int) {
	if n > 0 {
		in.subs[s] = true
	} else {
		delete(in.subs, s)
	}
	for sh := range in.shadows {
		sh.announce(s, n)
		sh.peer.sendChanges()
	}
}

// addShadows reads all subscriptions of the account only if a pattern is new. Its SUBs wait meanwhile.
func (t *Table) addShadows(list []*shadow) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.imported == nil {
		t.imported = make(map[string]*importedSubs)
	}
	var added subject.Tree[*importedSubs]
	for _, sh := range list {
		if t.imported[sh.pattern] == nil {
			in := &importedSubs{pattern: sh.pattern, subs: make(map[*Sub]bool), shadows: make(map[*shadow]bool)}
			t.imported[sh.pattern] = in
			t.shadows.Add(sh.pattern, in)
			added.Add(sh.pattern, in)
		}
	}
	if !added.IsEmpty() {
		t.eachLocked(func(s *Sub) {
			t.readForImports++
			eachImported(&added, s, func(in *importedSubs) { in.subs[s] = true })
		})
	}
	for _, sh := range list {
		in := t.imported[sh.pattern]
		in.shadows[sh] = true
		for s := range in.subs {
			sh.announce(s, 1)
		}
	}
}

func (t *Table) removeShadows(list []*shadow) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, sh := range list {
		for s := range t.imported[sh.pattern].subs {
			sh.announce(s, -1)
		}
		t.forgetShadowLocked(sh)
	}
}

func (t *Table) forgetShadowLocked(sh *shadow) {
	in := t.imported[sh.pattern]
	delete(in.shadows, sh)
	if len(in.shadows) == 0 {
		delete(t.imported, sh.pattern)
		t.shadows.Remove(sh.pattern, in)
	}
}
