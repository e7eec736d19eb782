package archive

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/minio/highwayhash"
)

// A block of nats-server's store is a series of records. The numbers are little-endian:
//
//	 0  length of the record, and hasHeader
//	 4  sequence, and erased or tombstone
//	12  time
//	20  length of the subject
//	22  subject; with hasHeader: length of the header in 4 bytes, header; payload; checksum
//
// The checksum covers everything except the lengths.
const (
	recordHead, sumSize = 22, 8
	maxRecord           = 32 << 20 // as in nats-server

	hasHeader = 1 << 31
	erased    = 1 << 63 // the record only uses up its sequence
	tombstone = 1 << 62 // the record deletes an earlier message
)

// A compressed block has compressedMagic, its original length as a varint, and an S2 stream. The
// last checksum follows that stream.
const compressedMagic = "cmp\x01"

// newChecksum returns the hash function for a file of nats-server's store.
func newChecksum(name string) hash.Hash {
	key := sha256.Sum256([]byte(name))
	h, _ := highwayhash.New64(key[:]) // the key has the right length
	return h
}

// readBlock passes the messages of a block to the target.
func (f *fileReader) readBlock(file io.Reader, number string, size int64) error {
	r, err := f.openBlock(file, size)
	if err != nil {
		return err
	}
	f.lastBlock, f.lastSum, f.blockStart = number, [sumSize]byte{}, f.lastMessage+1
	sum, m := newChecksum(f.stream+"-"+number), new(Message)
	for {
		if _, err := r.Peek(1); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		if err := f.readRecord(r, sum, m); err != nil {
			return fmt.Errorf("block %.20s: %w", number, err)
		}
		if err := f.applyRecord(m); err != nil {
			return err
		}
	}
	if f.nextBlock != number || f.nextIndex == nil {
		return nil
	}
	return f.applyIndex(f.nextIndex, f.blockStart)
}

// openBlock returns the records of a block.
func (f *fileReader) openBlock(file io.Reader, size int64) (*bufio.Reader, error) {
	f.block.Reset(file)
	start, err := f.block.Peek(int(min(size, int64(len(compressedMagic)+binary.MaxVarintLen64))))
	rest, compressed := bytes.CutPrefix(start, []byte(compressedMagic))
	if err != nil || !compressed {
		return f.block, err
	}
	_, n := binary.Uvarint(rest)
	n, _ = f.block.Discard(len(compressedMagic) + max(n, 0)) // Peek has buffered them
	f.decompressor.Reset(io.LimitReader(f.block, size-int64(n)-sumSize))
	return bufio.NewReader(io.MultiReader(f.metered(f.decompressor), f.block)), nil
}

// readRecord reads the next record into m. m.Seq includes the flags.
func (f *fileReader) readRecord(r *bufio.Reader, sum hash.Hash, m *Message) error {
	le := binary.LittleEndian
	head, err := r.Peek(recordHead)
	if err != nil {
		return err
	}
	size, subject, lengthSize := int(le.Uint32(head)&^hasHeader), int(le.Uint16(head[20:])), 0
	if le.Uint32(head)&hasHeader != 0 {
		lengthSize = 4
	}
	if size > maxRecord || size < recordHead+subject+lengthSize+sumSize {
		return fmt.Errorf("the record after sequence %d is damaged: invalid length", f.lastMessage)
	}
	b, err := f.read(r, int64(size))
	if err != nil {
		return err
	}
	*m = Message{Seq: le.Uint64(b[4:]), Time: int64(le.Uint64(b[12:])), Subject: b[recordHead:][:subject]}
	content, header := b[recordHead+subject+lengthSize:size-sumSize], uint64(0)
	if lengthSize > 0 {
		header = uint64(le.Uint32(b[recordHead+subject:]))
	}
	sum.Reset()
	for _, part := range [...][]byte{b[4:20], m.Subject, content} {
		sum.Write(part)
	}
	if !bytes.Equal(sum.Sum(f.lastSum[:0]), b[size-sumSize:]) || header > uint64(len(content)) {
		return fmt.Errorf("the record after sequence %d is damaged: invalid checksum", f.lastMessage)
	}
	m.Header, m.Payload = content[:header], content[header:]
	return nil
}

// applyRecord passes a record to the target.
func (f *fileReader) applyRecord(m *Message) error {
	seq := m.Seq &^ (erased | tombstone)
	f.summary.LastSeq = max(f.summary.LastSeq, seq)
	switch {
	case m.Seq&tombstone != 0:
		return f.delete(seq, seq+1)
	case m.Seq&erased != 0, seq == 0:
		return nil
	case seq >= f.blockStart && seq <= f.lastMessage: // nats-server, too, ignores such a record
		return nil
	}
	if err := f.checkSizes(seq, uint64(len(m.Subject)), uint64(len(m.Header)), uint64(len(m.Payload))); err != nil {
		return err
	}
	return f.message(m)
}
