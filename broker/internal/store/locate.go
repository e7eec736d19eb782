package store

//vigil:pure

import (
	"iter"
	"slices"
)

// location is the place of a message: the entry with the index i in a chunk of a segment.
type location struct {
	segment *segment
	chunk   *chunk
	i       int
}

func (loc location) message() Message { return parseEntry(loc.chunk.entry(loc.i)) }

// messagesFrom returns the messages from the sequence seq on, in order.
func (st *Stream) messagesFrom(seq uint64) iter.Seq[location] {
	return func(yield func(location) bool) {
		if st.messages == 0 {
			return
		}
		seq = max(seq, st.first)
		for n := st.segmentAt(seq); n < len(st.segments); n++ {
			seg := st.segments[n]
			st.loadIndex(seg)
			for k, chunks := seg.chunkOf(seq), len(seg.index); k < chunks; k++ {
				st.loadIndex(seg) // yield may have dropped the index from the cache
				if seg.isEmpty(k) {
					continue
				}
				c := st.load(seg, k)
				for i := c.indexFrom(seq); i < len(c.starts); i++ {
					if !seg.isDeleted(c, i) && !yield(location{seg, c, i}) {
						return
					}
				}
			}
		}
	}
}

// segmentAt returns the index of the first segment whose last sequence is seq or higher.
func (st *Stream) segmentAt(seq uint64) int {
	n, _ := slices.BinarySearchFunc(st.segments, seq, func(seg *segment, seq uint64) int {
		if seg.last < seq {
			return -1
		}
		return 1 // never 0, so that the search ends at the first of several such segments
	})
	return n
}

// find returns the first message whose sequence is seq or higher.
func (st *Stream) find(seq uint64) (location, bool) {
	for loc := range st.messagesFrom(seq) {
		return loc, true
	}
	return location{}, false
}

// locate returns the place of the message with a sequence. The location's chunk may have only this message.
func (st *Stream) locate(seq uint64) (location, bool) {
	n := st.segmentAt(seq)
	if seq < st.first || n == len(st.segments) || seq < st.segments[n].first {
		return location{}, false
	}
	seg := st.segments[n]
	st.loadIndex(seg)
	k := seg.chunkOf(seq)
	if seg.isEmpty(k) {
		return location{}, false
	}
	c := st.loadFor(seg, k, seq)
	i := c.indexFrom(seq)
	return location{seg, c, i}, i < len(c.starts) && c.seq(i) == seq && !seg.isDeleted(c, i)
}

// Get returns the message with a sequence, or false if the stream does not have it.
func (st *Stream) Get(seq uint64) (Message, bool) {
	if loc, ok := st.locate(seq); ok {
		return loc.message(), true
	}
	return Message{}, false
}
