package merge

//vigil:pure

// ledger counts messages by key, in two generations. The zero value is empty.
type ledger struct{ young, old map[Key]count }

// count is the number of messages with one key, and the flag repeated. As one integer, it grows with one look-up.
type count int32

// repeated is set in the old generation when the copy of a later message with this key has arrived. The count may then be
// wrong, because equal messages cannot be told apart.
const repeated count = 1 << 30

func (c count) messages() int32 { return int32(c &^ repeated) }

func (l *ledger) len() int { return len(l.young) + len(l.old) }

func (l *ledger) add(key Key) {
	if l.young == nil {
		l.young = make(map[Key]count)
	}
	l.young[key]++
}

// take removes one message with this key, and reports whether there was one. It prefers the old generation: otherwise
// a right count would be forgotten while some equal messages are always on their way. But the count of a key with strays
// may be too high. take then prefers the young generation, so that the excess grows old.
func (l *ledger) take(key Key, s *strays) bool {
	c, isOld := l.old[key]
	if !isOld {
		return takeFrom(l.young, key)
	}
	if s.has(key) && takeFrom(l.young, key) {
		l.old[key] = c | repeated
		return true
	}
	return takeFrom(l.old, key)
}

func takeFrom(counts map[Key]count, key Key) bool {
	c, ok := counts[key]
	if c.messages() > 1 {
		counts[key] = c - 1
	} else if ok {
		delete(counts, key)
	}
	return ok
}

// age begins a new generation, and returns the one that it has removed.
func (l *ledger) age() (removed map[Key]count) {
	removed, l.old, l.young = l.old, l.young, nil
	return removed
}

// strays counts delivered messages whose copy probably never arrives on the second line: they are from before its
// start, or the copy is long overdue. A held message with such a key may be that copy, or a new message that is equal.
// Only the main line can show which: it brings a new message, too.
//
// Equal messages from the start have counts here, too. If the route to the main server is cut later, that many held
// messages are mistaken for late copies, and discarded.
type strays struct {
	counts     map[Key]stray
	generation int32
}

type stray struct {
	n              int32
	excuses        int32 // messages that the main line has delivered at the start: their copies may be missing
	lastGeneration int32 // the count is removed after this generation
}

// shortLife is the number of generations for which a count from the start stays, unless an equal message follows.
const shortLife = 2

func (s *strays) has(key Key) bool {
	_, ok := s.counts[key]
	return ok
}

// increase adds to the counts of a key. They stay for at least life generations.
func (s *strays) increase(key Key, n, excuses, life int32) {
	if s.counts == nil {
		s.counts = make(map[Key]stray)
	}
	c := s.counts[key]
	s.counts[key] = stray{c.n + n, c.excuses + excuses, max(c.lastGeneration, s.generation+life)}
}

// add adds overdue copies. They may wait in a stalled route.
func (s *strays) add(counts map[Key]count) {
	for key, c := range counts {
		s.increase(key, c.messages(), 0, longLife)
	}
}

// addOne adds a copy that can be too many only if equal messages flow.
func (s *strays) addOne(key Key) { s.increase(key, 1, 0, shortLife) }

// renew is called for each message that should have a copy on the second line. It keeps the counts of a key while equal
// messages flow. They take each other's places, so a copy that is too many or missing shows only when their flow ends.
func (s *strays) renew(key Key, isStarting bool) {
	if c, ok := s.counts[key]; ok && c.lastGeneration < s.generation+longLife {
		s.increase(key, 0, 0, longLife)
	}
	if isStarting {
		s.increase(key, 0, 1, shortLife)
	}
}

// excuse reports whether the start explains n missing copies, and uses up as many excuses.
func (s *strays) excuse(key Key, n int32) bool {
	c := s.counts[key]
	if c.excuses > 0 {
		s.increase(key, 0, -min(n, c.excuses), 0)
	}
	return n <= c.excuses
}

// take removes one message with this key, and reports whether there was one.
func (s *strays) take(key Key) bool {
	c := s.counts[key]
	if c.n == 0 {
		return false
	}
	if c.n--; c.n > 0 || c.excuses > 0 {
		s.counts[key] = c
	} else {
		delete(s.counts, key)
	}
	return true
}

// age begins a new generation.
func (s *strays) age() {
	s.generation++
	for key, c := range s.counts {
		if c.lastGeneration < s.generation {
			delete(s.counts, key)
		}
	}
	if len(s.counts) == 0 {
		s.counts = nil // a map never shrinks
	}
}
