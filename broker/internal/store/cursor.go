package store

//vigil:pure

import "slices"

// Cursor speeds up a series of searches with a filter of many patterns, such as a watch of named keys. It looks up each
// pattern once in the index of subjects, and then reads only the selected messages. The stream may change between the
// calls. The zero value is ready for use. Another filter needs a new cursor.
type Cursor struct {
	stream *Stream
	// seqs has the messages with from <= sequence < end that the first patterns select. Some may be deleted by now.
	// It is sorted when patterns has reached the length of the filter.
	seqs      []uint64
	from, end uint64
	patterns  int
	// mustScan is set if the index cannot list these messages, or if that costs too much.
	mustScan bool
}

const (
	// minCursorRange is the number of messages below which a scan is as fast as the lookups.
	minCursorRange = 64
	// These limit a cursor's memory and the time to sort it. A key of a bucket has at most 64 messages.
	maxSeqsPerPattern, maxCursorSeqs = 64, 1 << 15
)

// ReadNext is like [Stream.ReadNext]. If it finds nothing, the search is only complete if next is after the last message.
func (c *Cursor) ReadNext(st *Stream, m *Message, seq uint64, f Filter, budget Budget) (found bool, next uint64) {
	if len(f) <= fewPatterns {
		return st.ReadNext(m, seq, f, budget)
	}
	if c.stream != st || seq < c.from || seq >= c.end {
		*c = Cursor{stream: st, from: seq, end: st.last + 1, mustScan: seq+minCursorRange > st.last}
	}
	for !c.mustScan && c.patterns < len(f) {
		c.addPattern(f)
		if budget.Spent() {
			return false, seq
		}
	}
	if c.mustScan {
		return st.ReadNext(m, seq, f, budget)
	}
	passed, _ := slices.BinarySearch(c.seqs, seq)
	for _, candidate := range c.seqs[passed:] {
		st.meter.Add(1)
		*m, found = st.Get(candidate)
		if found || budget.Spent() {
			return found, candidate + 1
		}
	}
	c.seqs, c.from = nil, c.end
	return false, c.end
}

// addPattern adds the messages of the filter's next pattern, or sets mustScan.
func (c *Cursor) addPattern(f Filter) {
	listed := c.list(f[c.patterns:][:1], min(maxSeqsPerPattern*len(f), maxCursorSeqs))
	c.patterns++
	switch {
	case !listed:
		c.seqs, c.mustScan = nil, true
	case c.patterns == len(f):
		slices.Sort(c.seqs)
		c.stream.meter.Add(len(c.seqs) / 4)
	}
}

// list adds the messages that f selects to seqs. It returns false if the index lacks their sequences, if seqs would
// exceed the limit, or if a scan is less work.
func (c *Cursor) list(f Filter, limit int) (ok bool) {
	st := c.stream
	start := st.meter.Work()
	if !st.subjects.selectsFew(f) {
		return false
	}
	for info := range st.subjects.matching(f) {
		if info.last < c.from {
			continue
		}
		older := st.olderSeqs.Get(info.name)
		knowsAll := info.count == uint64(len(older))+1 && !st.subjects.isLastUnknown(info.name)
		low, _ := slices.BinarySearch(older, c.from)
		high, _ := slices.BinarySearch(older, c.end)
		if !knowsAll || len(c.seqs)+high-low >= limit {
			return false
		}
		c.seqs = append(c.seqs, older[low:high]...)
		if info.last < c.end {
			c.seqs = append(c.seqs, info.last)
		}
	}
	return uint64(st.meter.Since(start)) <= c.end-c.from
}
