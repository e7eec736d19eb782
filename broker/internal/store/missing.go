package store

// Has reports whether the stream has the message with a sequence. It reads a chunk only if that has gaps.
func (st *Stream) Has(seq uint64) bool {
	st.meter.Add(1)
	n := st.segmentAt(seq)
	if seq < st.first || n == len(st.segments) || seq < st.segments[n].first {
		return false
	}
	seg := st.segments[n]
	if seg.first >= st.first && uint64(seg.live) == seg.last-seg.first+1 { // no message is missing
		return true
	}
	st.loadIndex(seg)
	k := seg.chunkOf(seq)
	if _, count, end := seg.chunkExtent(k); k < len(seg.index) && seq >= seg.index[k].seq && uint64(count) == end-seg.index[k].seq {
		_, deleted := seg.deletedSeqs[seq]
		return !deleted && !seg.hasDeletedBit(seg.index[k].firstNumber+uint32(seq-seg.index[k].seq))
	}
	_, ok := st.locate(seq)
	return ok
}

// Missing returns gaps in a stream: sequences from seq on that have no message, between State.First
// and State.Last. It reads only the chunks whose entries do not have consecutive sequences. next is the sequence at
// which to continue after the budget is spent.
func (st *Stream) Missing(seq uint64, budget Budget) (list []uint64, next uint64) {
	next = max(seq, st.first)
	end := st.last + 1
	if next < end { // a gap can have any length, and each of its sequences is work for the caller
		end = next + min(end-next, uint64(max(budget.left(), 1)))
	}
	// found adds the gap before a range of messages, and continues after the range.
	found := func(from, to uint64) {
		for ; next < min(from, end); next++ {
			list = append(list, next)
		}
		if from <= next {
			next = max(next, to)
		}
	}
	for _, seg := range st.segments[st.segmentAt(next):] {
		if seg.first >= end {
			break
		}
		if seg.first >= st.first && uint64(seg.live) == seg.last-seg.first+1 { // no message is missing
			found(seg.first, seg.last+1)
			continue
		}
		st.loadIndex(seg)
		for k, chunks := seg.chunkOf(next), len(seg.index); k < chunks; k++ {
			st.loadIndex(seg) // load may have dropped the index from the cache
			from := seg.index[k].seq
			if from >= end {
				break
			}
			_, count, to := seg.chunkExtent(k)
			st.meter.Add(1 + int(count)/entriesPerWork)
			consecutive := from >= st.first && uint64(count) == to-from
			if consecutive {
				for i := range count {
					seq := from + uint64(i)
					if _, deleted := seg.deletedSeqs[seq]; !deleted && !seg.hasDeletedBit(seg.index[k].firstNumber+i) {
						found(seq, seq+1)
					}
				}
				continue
			}
			c := st.load(seg, k)
			for i := c.indexFrom(next); i < len(c.starts); i++ {
				if !seg.isDeleted(c, i) {
					found(c.seq(i), c.seq(i)+1)
				}
			}
			if budget.Spent() {
				end = min(end, max(to, next, seq+1))
			}
		}
	}
	found(end, end)
	st.meter.Add(len(list) / entriesPerWork)
	return list, next
}
