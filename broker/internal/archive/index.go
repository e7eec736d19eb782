package archive

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/bits"
	"slices"
)

// The indexes of nats-server's store show which messages in the blocks are deleted. Like nats-server,
// the reader ignores a damaged index, and then relies on the blocks.

// blockIndex describes a block. Its messages before first are deleted.
type blockIndex struct {
	first, last uint64
	deleted     seqSet
	// offsets has further deleted messages, as varints that are counted from first.
	offsets []byte
}

// seqSet is a set of sequences: a series of nodes. Each node has its first sequence in 8 bytes, a bit
// for each sequence from there on, and 2 bytes that do not matter here.
type seqSet struct {
	nodes    []byte
	nodeSize int
}

// seqSet reads fileMagic, a version, the numbers of nodes and of sequences in 4 bytes each, and the nodes.
func (f *fields) seqSet() (s seqSet) {
	if s.nodeSize = 8 + 256 + 2; f.version(fileMagic, 2) == 1 {
		s.nodeSize = 8 + 512 + 2
	}
	if counts := f.bytes(8); counts != nil {
		s.nodes = f.bytes(uint64(binary.LittleEndian.Uint32(counts)) * uint64(s.nodeSize))
	}
	return s
}

func (s seqSet) all(yield func(uint64) bool) {
	for b := s.nodes; len(b) > 0; b = b[s.nodeSize:] {
		base := binary.LittleEndian.Uint64(b)
		for i, set := range b[8 : s.nodeSize-2] {
			for ; set != 0; set &= set - 1 {
				if !yield(base + uint64(8*i+bits.TrailingZeros8(set))) {
					return
				}
			}
		}
	}
}

// blockRange reads the first and last sequence of a block, each followed by a time.
func (f *fields) blockRange() (x blockIndex) {
	x.first, _ = f.unsigned()&^erased, f.signed()
	x.last, _ = f.unsigned()&^erased, f.signed()
	return x
}

// applyIndex deletes the messages from start on that are deleted according to the index.
func (f *fileReader) applyIndex(x *blockIndex, start uint64) error {
	if err := f.useSeq(x.last); err != nil {
		return err
	}
	if err := f.delete(start, x.first); err != nil {
		return err
	}
	for seq := range x.deleted.all {
		if err := f.delete(seq, seq+1); err != nil {
			return err
		}
		if err := f.spend(1); err != nil {
			return err
		}
	}
	for offsets := (fields{b: x.offsets}); len(offsets.b) > 0; {
		if n := offsets.unsigned(); n > 0 {
			if err := f.delete(x.first+n, x.first+n+1); err != nil {
				return err
			}
		}
	}
	return f.spend(callWork)
}

// readBlockIndex reads a file N.idx: fileMagic, a version, the numbers of messages and bytes, the
// range, the number of deleted messages, a checksum, and the deleted messages.
func (f *fileReader) readBlockIndex(r io.Reader, number string, size int64) error {
	b, err := f.readFile(r, number+".idx", size, maxSmallFile)
	if err != nil {
		return err
	}
	file := fields{b: slices.Clone(b)}
	version, messages, _ := file.version(fileMagic, 2), file.unsigned(), file.unsigned()
	x, deleted, _ := file.blockRange(), file.unsigned(), file.bytes(sumSize)
	if deleted > 0 && version == 1 {
		x.offsets = file.b
	} else if deleted > 0 {
		x.deleted = file.seqSet()
	}
	switch {
	case file.damaged, messages+deleted != x.last+1-x.first: // the file has no checksum of its own
	case number == f.lastBlock:
		return f.applyIndex(&x, f.blockStart)
	default:
		f.nextIndex, f.nextBlock = &x, number
	}
	return nil
}

// readStreamIndex reads the file index.db:
//
//	streamIndexMagic, a version, the numbers of messages and bytes, the stream's range
//	the number of subjects, and each subject
//	the number of blocks, and each block
//	the number of the last block, and the checksum of its last record
//	the checksum of this file
func (f *fileReader) readStreamIndex(r io.Reader, size int64) error {
	const streamIndexMagic = 11
	sum := newChecksum(f.stream)
	content := io.TeeReader(io.LimitReader(r, size-sumSize), sum)
	b, err := f.readFile(io.MultiReader(content, r), "index.db", size, maxIndex)
	if err != nil || len(b) < 2*sumSize || !bytes.HasSuffix(b, sum.Sum(nil)) {
		return err
	}
	// If the stream was written during the backup, the index is newer than the blocks. It may delete
	// the old value of a key whose new value is not in the backup.
	if !bytes.HasSuffix(b[:len(b)-sumSize], f.lastSum[:]) {
		return nil
	}
	file := fields{b: b}
	version, _, _ := file.version(streamIndexMagic, 4), file.unsigned(), file.unsigned()
	stream := file.blockRange()
	if err := f.skipSubjects(&file, version); err != nil || file.damaged {
		return err
	}
	if err := f.applyIndex(&stream, 0); err != nil {
		return err
	}
	start := stream.first
	for range file.count() {
		_, _ = file.unsigned(), file.unsigned() // number and size
		x, deleted := file.blockRange(), file.unsigned()
		for range min(version, 3) - 1 { // numbers of messages with a TTL, and of schedules
			file.unsigned()
		}
		if deleted > 0 {
			x.deleted = file.seqSet()
		}
		if file.damaged {
			break
		}
		if err := f.applyIndex(&x, start); err != nil {
			return err
		}
		start = max(start, x.last+1)
	}
	return nil
}

// skipSubjects skips the subjects in index.db. Each has a name, a number of messages, and its first
// and last block.
func (f *fileReader) skipSubjects(file *fields, version byte) error {
	for range file.count() {
		if name := file.bytes(file.unsigned()); len(name) > 0 {
			if messages, _ := file.unsigned(), file.unsigned(); messages > 1 || version >= 4 {
				file.unsigned()
			}
		}
		if err := f.spend(1); err != nil {
			return err
		}
	}
	return nil
}
