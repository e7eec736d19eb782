package store

// Missing returns gaps in a stream: sequences from seq on that have no message, between State.First
// and State.Last. It examines at most steps sequences, and fewer if it must read chunks. It reads
// only those whose entries do not have consecutive sequences. next is the sequence at which to
// continue.
func (st *Stream) Missing(seq uint64, steps int) (list []uint64, next uint64) {
	next = max(seq, st.first)
	end := min(next+uint64(steps), st.last+1)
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
			st.store.cfg.Meter.Add(1 + int(count)/entriesPerWork)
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
			if steps -= readWork; steps <= 0 {
				end = min(end, max(to, next))
			}
		}
	}
	found(end, end)
	st.store.cfg.Meter.Add(len(list) / entriesPerWork)
	return list, next
}
