package store

import (
	"math/bits"
	"slices"
)

// A new consumer that begins in the middle of a stream needs the number of messages from there on.
// With a filter, counting requires reading the messages. So the store remembers, for the last few
// filters, how many messages of each chunk match.

// maxCountedFilters is the number of filters that a stream remembers. Each deletion is compared with
// all of them.
const maxCountedFilters = 32

// After maxCountWaits calls of PrepareCount in a row have found no place, the unfinished counts are
// dropped: their callers have given up.
const maxCountWaits = 1 << 16

// filterCounts has the numbers of messages that a filter selects.
type filterCounts struct {
	filter   Filter
	segments map[*segment]*segmentCounts
	// unfinished is set if the last PrepareCount for this filter has returned false.
	unfinished bool
}

// segmentCounts has the numbers for one segment.
type segmentCounts struct {
	chunks []int32 // by the chunk's index; notCounted if the number is unknown
	known  int     // chunks whose number is known
	total  int64   // the sum of their numbers
	// removed has the sequences of messages that were removed while the segment's index was not in
	// memory. Without the index, their chunks are unknown, so countedIn subtracts them from chunks
	// later. If complete is set, they are already subtracted from total.
	removed []uint64
	// complete is set if all chunks of a full segment are known. total is then the number for the segment.
	complete bool
}

const notCounted = -1

// Count returns the number of messages from seq on that a filter selects.
func (st *Stream) Count(seq uint64, f Filter) uint64 {
	n, _ := st.count(seq, f, func() bool { return true })
	return n
}

// CountsQuickly reports whether Count has to read no more than two chunks. It may do a step of PrepareExtent.
func (st *Stream) CountsQuickly(seq uint64, f Filter) bool {
	return seq > st.last || st.PrepareExtent(f, st.meter.Step()) && st.isCounted(seq, f)
}

func (st *Stream) isCounted(seq uint64, f Filter) bool {
	_, ok := st.count(seq, f, func() bool { return false })
	return ok
}

// PrepareCount does a part of the work of Count in advance: it counts chunks until the budget is spent, and remembers the
// results. It returns true if Count then has to read no more than two chunks.
func (st *Stream) PrepareCount(seq uint64, f Filter, budget Budget) (ready bool) {
	if seq > st.last {
		return true
	}
	if !st.PrepareExtent(f, budget) {
		return false
	}
	hasPlace := slices.ContainsFunc(st.counted, func(c *filterCounts) bool { return !c.unfinished || slices.Equal(c.filter, f) })
	if len(st.counted) == maxCountedFilters && !hasPlace {
		// If so many counts replaced each other's results, none would end. So this one waits for a place.
		if st.countWaits++; st.countWaits < maxCountWaits {
			return st.isCounted(seq, f)
		}
		st.counted = nil
	}
	st.countWaits = 0
	begun := false
	_, ready = st.count(seq, f, func() (mayRead bool) {
		mayRead, begun = !begun || !budget.Spent(), true
		return mayRead
	})
	for _, c := range st.counted {
		if slices.Equal(c.filter, f) {
			c.unfinished = !ready
		}
	}
	return ready
}

// count does the same as Count. It calls mayRead before it counts a whole chunk, and gives up if that returns false.
func (st *Stream) count(seq uint64, f Filter, mayRead func() bool) (n uint64, ok bool) {
	if seq > st.last {
		return 0, true
	}
	first, last, total := st.Extent(f)
	switch {
	case seq <= max(first, st.first):
		return total, true
	case seq > last:
		return 0, true
	case total == st.messages:
		f = nil // the filter selects all messages, and counting without a filter is faster
	}
	if seq-first < last-seq { // counting the messages before seq is faster
		n, ok = st.countBetween(first, seq, f, mayRead)
		return total - n, ok
	}
	return st.countBetween(seq, last+1, f, mayRead)
}

// countBetween returns the number of messages with first <= sequence < end that a filter selects.
func (st *Stream) countBetween(first, end uint64, f Filter, mayRead func() bool) (n uint64, ok bool) {
	first = max(first, st.first)
	for i := st.segmentAt(first); i < len(st.segments) && st.segments[i].first < end; i++ {
		seg := st.segments[i]
		wholeSegment := seg.first >= first && seg.last < end
		if wholeSegment && len(f) == 0 {
			n += uint64(seg.live)
			continue
		}
		if wholeSegment {
			if c := st.countsOf(seg, f); c != nil && c.complete { // not even the index is needed
				n += uint64(c.total)
				continue
			}
		}
		st.loadIndex(seg)
		for k, count := seg.chunkOf(first), len(seg.index); k < count; k++ {
			st.loadIndex(seg) // load may have dropped the index from the cache
			from := seg.index[k].seq
			if from >= end {
				break
			}
			_, _, to := seg.chunkExtent(k)
			if from < first || to > end || st.isOpen(seg, k) {
				n += st.countInChunk(seg, k, first, end, f)
				continue
			}
			if len(f) == 0 && len(seg.deletedSeqs) == 0 {
				n += uint64(seg.liveInChunk(k))
				continue
			}
			hasCounts := st.countsOf(seg, f) != nil
			if !hasCounts && !mayRead() { // countedIn would take the place of another filter
				return 0, false
			}
			counts := st.countedIn(seg, f)
			if counts.chunks[k] == notCounted {
				if hasCounts && !mayRead() {
					return 0, false
				}
				counts.set(k, int32(st.countInChunk(seg, k, first, end, f)))
				counts.complete = seg.full && counts.known == len(counts.chunks)
			}
			n += uint64(counts.chunks[k])
		}
	}
	return n, true
}

// countsOf returns the remembered numbers for a segment, or nil.
func (st *Stream) countsOf(seg *segment, f Filter) *segmentCounts {
	for _, c := range st.counted {
		if slices.Equal(c.filter, f) {
			return c.segments[seg]
		}
	}
	return nil
}

// countedIn is like countsOf, but creates a missing segmentCounts, with an element for each chunk.
// The segment's index must be in memory.
func (st *Stream) countedIn(seg *segment, f Filter) *segmentCounts {
	i := slices.IndexFunc(st.counted, func(c *filterCounts) bool { return slices.Equal(c.filter, f) })
	if i < 0 {
		if len(st.counted) == maxCountedFilters {
			// Drop the oldest filter whose count is finished, or else the oldest of all.
			oldest := max(0, slices.IndexFunc(st.counted, func(c *filterCounts) bool { return !c.unfinished }))
			st.counted = slices.Delete(st.counted, oldest, oldest+1)
		}
		i = len(st.counted)
		st.counted = append(st.counted, &filterCounts{filter: slices.Clone(f), segments: make(map[*segment]*segmentCounts)})
	}
	c := st.counted[i].segments[seg]
	if c == nil {
		c = new(segmentCounts)
		st.counted[i].segments[seg] = c
	}
	for len(c.chunks) < len(seg.index) {
		c.chunks = append(c.chunks, notCounted)
	}
	for _, seq := range c.removed {
		c.uncount(seg.chunkOf(seq), !c.complete)
	}
	c.removed = nil
	return c
}

func (c *segmentCounts) set(k int, n int32) {
	c.chunks[k] = n
	c.known++
	c.total += int64(n)
}

// uncount subtracts a removed message from the count of the chunk k, and from total if inTotal is
// set.
func (c *segmentCounts) uncount(k int, inTotal bool) {
	if k < len(c.chunks) && c.chunks[k] != notCounted {
		c.chunks[k]--
		if inTotal {
			c.total--
		}
	}
}

// uncountMatches subtracts a removed message from the remembered numbers.
func (st *Stream) uncountMatches(seg *segment, seq uint64, subject []byte) {
	for _, f := range st.counted {
		c := f.segments[seg]
		if c == nil || !f.filter.Matches(subject) {
			continue
		}
		if seg.index != nil {
			c.uncount(seg.chunkOf(seq), true)
			continue
		}
		c.removed = append(c.removed, seq)
		if c.complete {
			c.total--
		}
	}
}

// forgetCounts removes a segment from the remembered numbers.
func (st *Stream) forgetCounts(seg *segment) {
	for _, c := range st.counted {
		delete(c.segments, seg)
	}
}

// liveInChunk returns the number of entries in the chunk with the index k that are not deleted. The
// result includes the entries in deletedSeqs, and those before the stream's first message.
func (seg *segment) liveInChunk(k int) uint32 {
	_, count, _ := seg.chunkExtent(k)
	live := count
	for number, end := seg.index[k].firstNumber, seg.index[k].firstNumber+count; number < end && int(number/64) < len(seg.deleted); {
		word := seg.deleted[number/64] >> (number % 64)
		n := min(64-number%64, end-number)
		if n < 64 {
			word &= 1<<n - 1
		}
		live -= uint32(bits.OnesCount64(word))
		number += n
	}
	return live
}

// isOpen reports whether a chunk is the one to which messages are added.
func (st *Stream) isOpen(seg *segment, k int) bool {
	return st.openChunk != nil && k == len(seg.index)-1 && seg == st.segments[len(st.segments)-1]
}

// countInChunk counts the messages of one chunk.
func (st *Stream) countInChunk(seg *segment, k int, first, end uint64, f Filter) (n uint64) {
	st.meter.Add(1) // also for a chunk that is skipped, or is cached and has few entries
	isExcluded := f.isLiteral() && st.store.summaries.of(seg).excludes(k, subjectHashes{hashSubject(f[0])})
	if isExcluded || seg.isEmpty(k) {
		return 0
	}
	c := st.load(seg, k)
	st.meter.Add(len(c.starts) / entriesPerWork)
	for i := c.indexFrom(first); i < len(c.starts) && c.seq(i) < end; i++ {
		if !seg.isDeleted(c, i) && (len(f) == 0 || f.Matches(parseEntry(c.entry(i)).Subject)) {
			n++
		}
	}
	isComplete := c != st.openChunk && c.lost == 0
	if n == 0 && f.isLiteral() && isComplete { // the subject is rare, so later counts can probably skip the chunk, too
		st.store.summaries.add(seg, k, c)
	}
	return n
}
