package store

import (
	"errors"
	"fmt"
	"math"
)

// Offsets and the numbers of files and streams have 32 bits. The store lets none of them wrap around.
//
// Older programs did not end the segment of a quiet stream. At 4 GiB, they continued at the start of its file. Such a
// wrapped segment has messages after its last entry, which an index or another entry would overwrite. So it never becomes
// full: its index stays in the state, and new messages go to the next segment.

const (
	maxFileSize = math.MaxUint32
	// lastFileForMessages leaves numbers for compactions, and lastFileForCompactions for Open and for repairs.
	lastFileForMessages    = math.MaxUint32 - 1<<23
	lastFileForCompactions = math.MaxUint32 - 1<<22
)

var (
	errFileTooLarge  = errors.New("the copy would be larger than 4 GiB")
	errFrameTooLarge = errors.New("a commit would be larger than 4 GiB")
	// ErrNoFileNumbers is the reason if [Stream.CanAppend] is false.
	ErrNoFileNumbers = errors.New("the stream has used all its file numbers: back it up, delete it and restore it")
)

// CanAppend reports whether the stream has file numbers for more messages. Otherwise the caller must refuse them.
func (st *Stream) CanAppend() bool { return st.nextFile <= lastFileForMessages }

// CanCreate reports whether the store has a number for another stream. Otherwise the caller must not create one.
func (s *Store) CanCreate() bool { return s.lastID < math.MaxUint32 }

// hasSpaceFor reports whether the offset after another entry of size bytes is valid.
func (seg *segment) hasSpaceFor(size uint32) bool { return size <= maxFileSize-seg.size }

// hasFallingOffsets reports whether the index shows that the segment has wrapped.
func (seg *segment) hasFallingOffsets() bool {
	var previous uint32
	for _, e := range seg.index {
		if e.offset < previous {
			return true
		}
		previous = e.offset
	}
	return seg.size < previous
}

// copyFromWrapped applies a reference to a large message that an older program has written after its file had wrapped.
func (st *Stream) copyFromWrapped(seg *segment, offset uint32, seq uint64, size messageSize) {
	entry := make([]byte, size.bytes)
	err := st.read(seg, entry, offset)
	if err != nil || !st.store.key.isEntry(entry) || entrySeq(entry) != seq {
		st.addDamage(seg, fmt.Sprintf("the message %d cannot be read", seq))
		st.skip(seq)
		return
	}
	m := parseEntry(entry)
	st.writeMessage(&m)
	st.countMessage(&m, size)
}
