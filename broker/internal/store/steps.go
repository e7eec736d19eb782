package store

import (
	"iter"
	"slices"
)

// Work returns the work to examine the message, see [Meter].
func (m *Message) Work() int { return 1 + len(m.Payload)>>10 }

// CountBack passes the last n messages before end that a filter selects, from the newest on. It
// returns the arguments for the next call. If remaining is 0, next is the sequence of the oldest of
// these messages. If next is 0, the stream has fewer than n.
func (st *Stream) CountBack(f Filter, end, n uint64, budget Budget) (next, remaining uint64) {
	var wanted subjectHashes
	if f.isLiteral() {
		wanted = subjectHashes{hashSubject(f[0])}
	}
	meter := st.store.cfg.Meter
	for _, seg := range slices.Backward(st.segments) {
		for loc := range st.segmentBefore(seg, end, wanted) {
			m := loc.message()
			if f.Matches(m.Subject) {
				n--
			}
			// A chunk that is too large for the cache must be finished: the next call would read it again.
			if meter.Add(1); n == 0 || budget.Spent() && (loc.chunk.fitsCache() || loc.i == 0) {
				return m.Seq, n
			}
		}
		if st.first < seg.first && seg.first < end && budget.Spent() {
			return seg.first, n
		}
	}
	return 0, n
}

// SubjectsFrom returns the subjects that begin with prefix, with the numbers of their messages. They
// are sorted by name, and names below from are left out. The stream must not be changed during the
// loop.
func (st *Stream) SubjectsFrom(prefix, from string) iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		for info := range st.subjects.withPrefix(prefix, from) {
			if !yield(info.name, info.count) {
				return
			}
		}
	}
}
