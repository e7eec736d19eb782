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
	// The file has head, the segments, the number of subjects, the subjects of all blocks, the
	// consumers, clock, and the extents of all blocks.
	head      []byte
	reader    *Stream // has copies of the segments
	subjects  int
	blocks    []*blockSnapshot
	consumers map[string]*consumerSnapshot
	clock     encoder
	lastFound *map[string]foundLast // Stream.lastFound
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

// complete does the work that may read whole files: it calls Stream.markDeletedSeqs for the
// copies of the segments, and findLastMessages. Any goroutine may call it after all blocks are
// encoded. It ignores damage: the stream reports that when it reads the same chunk. The last file
// may grow meanwhile, but the chunks of the copy do not change.
func (s *stateSnapshot) complete() error {
	for _, seg := range s.reader.segments {
		s.reader.markDeletedSeqs(seg)
	}
	s.findLastMessages()
	err := s.reader.store.err
	s.reader = &Stream{segments: s.reader.segments} // frees the cache of chunks
	return err
}

// foundLast is the result of a search: a subject has no message after last, up to the sequence limit.
type foundLast struct{ last, limit uint64 }

// findLastMessages encodes the blocks that have subjects whose last message is unknown. It remembers
// the results, so that the next checkpoint does not repeat a long search.
func (s *stateSnapshot) findLastMessages() {
	var unknown []*subjectInfo
	found := make(map[string]foundLast)
	for _, block := range s.blocks {
		for _, info := range block.unknown {
			unknown, found[info.name] = append(unknown, info), foundLast{limit: info.last}
			if earlier, ok := (*s.lastFound)[info.name]; ok && info.last <= earlier.limit {
				info.last = min(info.last, earlier.last)
			}
		}
	}
	s.reader.findLastMessages(unknown)
	for _, info := range unknown {
		found[info.name] = foundLast{info.last, found[info.name].limit}
	}
	*s.lastFound = found
	for _, block := range s.blocks {
		if len(block.unknown) > 0 {
			block.encodeSubjects()
		}
	}
}

// content returns the parts of the state file. Encode all blocks and call complete first.
// Any goroutine may call it.
func (s *stateSnapshot) content() [][]byte {
	e := &encoder{s.head}
	for _, seg := range s.reader.segments {
		seg.encode(e)
	}
	e.uvarint(uint64(s.subjects))
	parts := [][]byte{e.b}
	for _, block := range s.blocks {
		parts = append(parts, block.subjects.b)
	}
	e = new(encoder)
	e.uvarint(uint64(len(s.consumers)))
	parts = append(parts, e.b)
	for _, name := range slices.Sorted(maps.Keys(s.consumers)) {
		parts = append(parts, s.consumers[name].encode()...)
	}
	parts = append(parts, s.clock.b)
	for _, block := range s.blocks {
		parts = append(parts, block.extents.b)
	}
	return encodeFile(s.version, parts...)
}

// blockSnapshot is a block of subjects in a stateSnapshot.
type blockSnapshot struct {
	// infos, olderSeqs and lastUnknown are shared with the stream, until encode is called.
	infos       []subjectInfo
	olderSeqs   map[string][]uint64
	lastUnknown map[string]struct{}
	detached    bool // encode was called
	// unknown has the elements of infos whose last message the checkpoint must find. If there are any,
	// infos is a copy.
	unknown []*subjectInfo
	// other is set in a block without subjects. It encodes a part of a consumer's state.
	other func()
	// subjects has the name, the count and the sequences of each subject. extents has the distance
	// from first to last, and the size of the last message.
	subjects, extents encoder
}

// snapshot returns a snapshot of each block. The blocks of the previous snapshot must be encoded.
func (x *subjectIndex) snapshot(olderSeqs map[string][]uint64) []*blockSnapshot {
	list := make([]*blockSnapshot, len(x.blocks))
	for i := range x.blocks {
		list[i] = &blockSnapshot{infos: x.blocks[i].infos, olderSeqs: olderSeqs, lastUnknown: x.lastUnknown}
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

// encode fills subjects and extents, unless a last message is unknown. Further calls do nothing.
func (b *blockSnapshot) encode() {
	if !b.detached {
		b.detached = true
		if b.other != nil {
			b.other()
		} else if !b.copyIfUnknown() {
			b.encodeSubjects()
		}
		b.olderSeqs, b.lastUnknown, b.other = nil, nil, nil
	}
}

// copyIfUnknown fills unknown. It reports whether there are such subjects.
func (b *blockSnapshot) copyIfUnknown() bool {
	if len(b.lastUnknown) == 0 || b.olderSeqs != nil { // olderSeqs has the previous message of each subject
		return false
	}
	b.infos = slices.Clone(b.infos)
	for i := range b.infos {
		if _, unknown := b.lastUnknown[b.infos[i].name]; unknown {
			b.unknown = append(b.unknown, &b.infos[i])
		}
	}
	return len(b.unknown) > 0
}

func (b *blockSnapshot) encodeSubjects() {
	size := 0
	for i := range b.infos {
		size += len(b.infos[i].name) + 6 // the usual length of the numbers
	}
	b.subjects.b, b.extents.b = make([]byte, 0, size), make([]byte, 0, 4*len(b.infos))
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
	b.infos, b.unknown = nil, nil
}
