package store

//vigil:pure

import (
	"slices"
	"sort"
)

// chunk is a part of a segment: consecutive entries with a total of about Config.ChunkSize bytes.
// An entry is a message in a file, see message.go. A chunk is verified and cached as a whole.
type chunk struct {
	data []byte
	// starts has the offset of each entry in data.
	starts []uint32
	// first is the sequence of the first entry. firstNumber is the number of that entry in the
	// segment: a segment numbers its entries 0, 1, 2 and so on.
	first       uint64
	firstNumber uint32
	// unread is set while only the writer has used the chunk. No Message refers to its memory then, so
	// another chunk may reuse it, see cache.spare.
	unread bool
	// The following fields are for a damaged chunk. lost is the number of entries that cannot be
	// read. gaps has the index of the entry after each damaged part. The store assumes that each
	// part had one entry, and the last part all the others. consecutive is set if the undamaged
	// chunk had an entry for each sequence: the place of each lost entry is then known.
	lost        int
	gaps        []int
	consecutive bool
	// allStarts also has the offsets of the lost entries, which gives their places. It is nil if a length is damaged.
	allStarts []uint32
}

// add adds the entry that starts at offset start and ends at the end of data.
func (c *chunk) add(start int) { c.starts = append(c.starts, uint32(start)) }

// entry returns the entry with the index i.
func (c *chunk) entry(i int) []byte {
	b := c.data[c.starts[i]:]
	n := entrySize(b)
	return b[:n:n]
}

func (c *chunk) seq(i int) uint64 { return entrySeq(c.data[c.starts[i]:]) }

// indexFrom returns the index of the first entry whose sequence is seq or higher. Without such an
// entry, it returns the number of entries.
func (c *chunk) indexFrom(seq uint64) int {
	n := len(c.starts)
	if seq <= c.first {
		return 0
	}
	if i := seq - c.first; i < uint64(n) && c.seq(int(i)) == seq { // usually no sequence is missing
		return int(i)
	}
	return sort.Search(n, func(i int) bool { return c.seq(i) >= seq })
}

// entryNumber returns the number of the entry with the index i in its segment. Entries that were
// lost count, too.
func (c *chunk) entryNumber(i int) uint32 {
	switch {
	case c.lost == 0: // no entry is missing
	case c.consecutive:
		return c.firstNumber + uint32(c.seq(i)-c.first)
	case c.allStarts != nil:
		i, _ = slices.BinarySearch(c.allStarts, c.starts[i])
	case len(c.gaps) == 0 || i >= c.gaps[len(c.gaps)-1]:
		i += c.lost
	default:
		gapsBefore, _ := slices.BinarySearch(c.gaps, i+1)
		i += gapsBefore
	}
	return c.firstNumber + uint32(i)
}

// parseChunk finds the entries in data. There should be count entries, with sequences from first on
// and below end. If an entry is damaged, parseChunk continues with the next undamaged one.
func (key checksum) parseChunk(data []byte, count int, first, end uint64) *chunk {
	c := &chunk{data: data, starts: make([]uint32, 0, count), first: first, consecutive: end-first == uint64(count)}
	budget := searchWork * len(data)
	for offset, next := 0, first; offset < len(data); {
		if size := entrySize(data[offset:]); size > 0 && key.isEntry(data[offset:offset+size]) {
			if seq := entrySeq(data[offset:]); seq >= next && seq < end {
				c.add(offset)
				offset, next = offset+size, seq+1
				continue
			}
		}
		c.gaps = append(c.gaps, len(c.starts))
		offset = key.search(data, offset+1, next, end, &budget)
	}
	c.lost = count - len(c.starts)
	if c.lost > 0 {
		if all := appendStarts(nil, data); len(all) == count {
			c.allStarts = all
		}
	}
	return c
}

// appendStarts appends the offsets of the complete entries in data. It follows their lengths, and verifies nothing.
func appendStarts(starts []uint32, data []byte) []uint32 {
	for offset := 0; ; {
		size := entrySize(data[offset:])
		if size == 0 {
			return starts
		}
		starts = append(starts, uint32(offset))
		offset += size
	}
}

// searchWork limits the search for undamaged entries. A payload can contain many bytes that look
// like the start of an entry, and for each of these the search computes a checksum. It stops after
// searchWork*len(data) bytes.
const searchWork = 64

// search returns the offset of the first undamaged entry that starts at offset or later and has
// next <= sequence < end. Without such an entry, it returns len(data). budget is the number of
// bytes whose checksums it may still compute.
func (key checksum) search(data []byte, offset int, next, end uint64, budget *int) int {
	for ; offset+entryHead <= len(data); offset++ {
		seq := entrySeq(data[offset:])
		if seq < next || seq >= end {
			continue
		}
		size := entrySize(data[offset:])
		if size == 0 {
			continue
		}
		if *budget -= size; *budget < 0 {
			break
		}
		if key.isEntry(data[offset : offset+size]) {
			return offset
		}
	}
	return len(data)
}
