package store

import (
	"maps"
	"slices"
)

// Encoding a million subjects takes too long for one step. So a checkpoint takes a snapshot that
// shares the blocks of the index, and encodes them in steps. If the stream needs to change a block
// earlier, it encodes that block first.

// stateSnapshot is the state of a stream at one position in the journal.
type stateSnapshot struct {
	version string
	// The file has head, the segments, the number of subjects, the subjects of all blocks, middle,
	// and the extents of all blocks.
	head, middle []byte
	segments     []*segment // copies
	subjects     int
	blocks       []*blockSnapshot
}

// clone returns a copy of a segment that shares nothing with it that may change.
func (seg *segment) clone() *segment {
	c := *seg
	c.deleted, c.deletedSeqs = slices.Clone(seg.deleted), maps.Clone(seg.deletedSeqs)
	if !seg.full {
		c.index = slices.Clone(seg.index)
	}
	return &c
}

// markDeletedSeqs calls Stream.markDeletedSeqs for the copies of the segments, which may read their
// whole files. Any goroutine may call it, because it reads through a store of its own. It ignores
// damage: the stream reports that when it reads the same chunk.
func (s *stateSnapshot) markDeletedSeqs(store *Store, id uint32) error {
	reader := (&Store{cfg: store.cfg, key: store.key}).newStream(id)
	for _, seg := range s.segments {
		reader.markDeletedSeqs(seg)
	}
	return reader.store.err
}

// content returns the content of the state file. Call markDeletedSeqs and encode all blocks first.
// Any goroutine may call it.
func (s *stateSnapshot) content() []byte {
	e := &encoder{s.head}
	for _, seg := range s.segments {
		seg.encode(e)
	}
	e.uvarint(uint64(s.subjects))
	parts := [][]byte{e.b}
	for _, block := range s.blocks {
		parts = append(parts, block.subjects.b)
	}
	parts = append(parts, s.middle)
	for _, block := range s.blocks {
		parts = append(parts, block.extents.b)
	}
	return encodeFile(s.version, slices.Concat(parts...))
}

// blockSnapshot is a block of subjects in a stateSnapshot.
type blockSnapshot struct {
	// infos and olderSeqs are shared with the stream. They are nil after encode.
	infos     []subjectInfo
	olderSeqs map[string][]uint64
	// subjects has the name, the count and the sequences of each subject. extents has the distance
	// from first to last, and the size of the last message.
	subjects, extents encoder
}

// snapshot returns a snapshot of each block. The blocks of the previous snapshot must be encoded.
func (x *subjectIndex) snapshot(olderSeqs map[string][]uint64) []*blockSnapshot {
	list := make([]*blockSnapshot, len(x.blocks))
	for i := range x.blocks {
		list[i] = &blockSnapshot{infos: x.blocks[i].infos, olderSeqs: olderSeqs}
		x.blocks[i].snapshot = list[i]
	}
	return list
}

// detachSnapshot must be called before a block, or olderSeqs for one of its subjects, is changed.
func (b *subjectBlock) detachSnapshot() {
	if b.snapshot != nil {
		b.snapshot.encode()
		b.snapshot = nil
	}
}

// encode fills subjects and extents. Further calls do nothing.
func (b *blockSnapshot) encode() {
	if b.infos == nil {
		return
	}
	for _, info := range b.infos {
		b.subjects.string(info.name)
		b.subjects.uvarint(info.last)
		b.subjects.uvarint(info.count)
		next := info.last
		for _, seq := range slices.Backward(b.olderSeqs[info.name]) {
			b.subjects.uvarint(next - seq) // differences are shorter than sequences
			next = seq
		}
		b.extents.uvarint(info.last - min(info.first, info.last))
		b.extents.uvarint(info.lastSize.encode())
	}
	b.infos, b.olderSeqs = nil, nil
}
