package store

// Missing returns the gaps in a stream: the sequences from State.First to State.Last that have no
// message. It reads only the chunks whose entries do not have consecutive sequences.
func (st *Stream) Missing() (list []uint64) {
	next := st.first
	addUntil := func(seq uint64) {
		for ; next < seq; next++ {
			list = append(list, next)
		}
	}
	for _, seg := range st.segments {
		if seg.first >= st.first && uint64(seg.live) == seg.last-seg.first+1 { // no message is missing
			addUntil(seg.first)
			next = seg.last + 1
			continue
		}
		st.loadIndex(seg)
		for k, chunks := 0, len(seg.index); k < chunks; k++ {
			st.loadIndex(seg) // load may have dropped the index from the cache
			from := seg.index[k].seq
			_, count, to := seg.chunkExtent(k)
			consecutive := from >= st.first && uint64(count) == to-from
			if consecutive {
				for i := range count {
					seq := from + uint64(i)
					if _, deleted := seg.deletedSeqs[seq]; !deleted && !seg.hasDeletedBit(seg.index[k].firstNumber+i) {
						addUntil(seq)
						next = seq + 1
					}
				}
				continue
			}
			c := st.load(seg, k)
			for i := c.indexFrom(st.first); i < len(c.starts); i++ {
				if !seg.isDeleted(c, i) {
					addUntil(c.seq(i))
					next = c.seq(i) + 1
				}
			}
		}
	}
	addUntil(st.last + 1)
	return list
}
