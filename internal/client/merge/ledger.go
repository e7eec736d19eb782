package merge

// ledger counts messages by key, in two generations. The zero value is empty.
type ledger struct{ young, old map[Key]count }

// count is the number of messages with one key.
type count struct {
	n int32
	// isRepeated is set in the old generation when the copy of a later message with this key has arrived. The count
	// may then be wrong, because equal messages cannot be told apart.
	isRepeated bool
}

func (l *ledger) len() int { return len(l.young) + len(l.old) }

func (l *ledger) add(key Key) {
	if l.young == nil {
		l.young = make(map[Key]count)
	}
	l.young[key] = count{n: l.young[key].n + 1}
}

// take removes one message with this key, and reports whether there was one. It prefers the young generation. So the
// count of a copy that never comes grows old, even if equal messages follow it all the time.
func (l *ledger) take(key Key) bool {
	if l.len() == 0 {
		return false
	}
	if !takeFrom(l.young, key) {
		return takeFrom(l.old, key)
	}
	if c, ok := l.old[key]; ok {
		l.old[key] = count{n: c.n, isRepeated: true}
	}
	return true
}

func takeFrom(counts map[Key]count, key Key) bool {
	c, ok := counts[key]
	if c.n--; c.n > 0 {
		counts[key] = c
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
type strays struct {
	counts     map[Key]stray
	generation int32
}

type stray struct {
	n              int32
	lastGeneration int32 // the count is removed after this generation
}

// shortLife is the number of generations for which a count stays after an equal message.
const shortLife = 2

// add adds counts that stay for a number of generations.
func (s *strays) add(counts map[Key]count, life int32) {
	if s.counts == nil && len(counts) > 0 {
		s.counts = make(map[Key]stray, len(counts))
	}
	for key, c := range counts {
		before := s.counts[key]
		s.counts[key] = stray{before.n + c.n, max(before.lastGeneration, s.generation+life)}
	}
}

// renew keeps the count of a key while equal messages flow. They take each other's places, so the copy that is too many
// shows only when their flow ends.
func (s *strays) renew(key Key) {
	if c, ok := s.counts[key]; ok && c.lastGeneration < s.generation+shortLife {
		s.counts[key] = stray{c.n, s.generation + shortLife}
	}
}

// take removes one message with this key, and reports whether there was one.
func (s *strays) take(key Key) bool {
	c, ok := s.counts[key]
	if c.n--; c.n > 0 {
		s.counts[key] = c
	} else if ok {
		delete(s.counts, key)
	}
	return ok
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
