package store

import (
	"maps"
	"slices"
)

// replacedMessage describes the last message that was replaced by a newer one with the same
// subject, in a stream that keeps one message per subject. With this information, the store can
// delete the replaced message without reading it. Otherwise, each change of a key in a large
// key-value bucket would read a chunk.
type replacedMessage struct {
	seq     uint64
	subject []byte
	messageSize
}

// messageSize is the size of a message's entry in bytes, or 0 if it is unknown. hasHeader is needed
// for the size that nats-server would count, see Stream.size.
type messageSize struct {
	bytes     uint32
	hasHeader bool
}

// encode returns the size as one number: twice the bytes, plus 1 if the message has a header.
func (s messageSize) encode() uint64 {
	n := 2 * uint64(s.bytes)
	if s.hasHeader {
		n++
	}
	return n
}

// decodeSize is the reverse of messageSize.encode.
func decodeSize(n uint64) messageSize { return messageSize{uint32(n / 2), n%2 == 1} }

func sizeOf(m *Message) messageSize {
	return messageSize{uint32(entryHead + len(m.Subject) + len(m.Header) + len(m.Payload)), len(m.Header) > 0}
}

// If segment.deletedSeqs has maxDeletedSeqs elements, each replacement reads its chunk. With that many
// sequences, one read moves several of them to segment.deleted.
const maxDeletedSeqs = 4096

// removeReplaced removes the message st.replaced without reading it, and returns its segment. It
// removes nothing and returns nil if the caller should read the message: because something about it
// is unknown, or because the message is in memory and reading it costs nothing.
func (st *Stream) removeReplaced() *segment {
	r := &st.replaced
	i := st.segmentAt(r.seq)
	if r.bytes == 0 || r.seq < st.first || i == len(st.segments) {
		return nil
	}
	seg := st.segments[i]
	switch {
	case r.seq < seg.first:
		return nil
	case seg.last-seg.first+1 == uint64(seg.count): // no sequence is missing, so the number of the entry is known
		seg.markDeleted(uint32(r.seq - seg.first))
	case seg.index != nil && st.store.cache.get(seg, seg.chunkOf(r.seq)) != nil: // in memory
		return nil
	default:
		seg.markDeletedSeq(r.seq)
	}
	st.uncountMessage(seg, r.seq, r.subject, r.messageSize)
	if len(seg.deletedSeqs) >= maxDeletedSeqs {
		st.markDeletedInChunk(seg, r.seq)
	}
	return seg
}

// markDeletedSeqs moves the sequences in seg.deletedSeqs to the bits in seg.deleted. For that, it
// must read the chunks with these messages.
func (st *Stream) markDeletedSeqs(seg *segment) {
	for _, seq := range slices.Sorted(maps.Keys(seg.deletedSeqs)) {
		if _, unmarked := seg.deletedSeqs[seq]; unmarked {
			st.markDeletedInChunk(seg, seq)
		}
	}
	seg.deletedSeqs = nil
}

// markDeletedInChunk is like markDeletedSeqs, but only for the chunk with the sequence seq.
func (st *Stream) markDeletedInChunk(seg *segment, seq uint64) {
	st.loadIndex(seg)
	c := st.load(seg, seg.chunkOf(seq))
	st.meter.Add(len(c.starts) / entriesPerWork)
	for i := range c.starts {
		if _, deleted := seg.deletedSeqs[c.seq(i)]; deleted {
			seg.markDeleted(c.entryNumber(i))
			delete(seg.deletedSeqs, c.seq(i))
		}
	}
}

// minReplacements is the lowest number of replaced messages that causes a checkpoint.
const minReplacements = 64 << 10

// countReplacement asks for a checkpoint when as many messages were replaced as the stream has
// subjects. Open would then need several times longer for the journal than for a new state.
func (st *Stream) countReplacement() {
	if st.replacements++; st.replacements >= max(minReplacements, st.subjects.count) {
		st.store.wantsCheckpoint = true
	}
}
