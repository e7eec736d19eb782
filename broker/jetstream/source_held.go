package jetstream

//vigil:pure

import (
	"bytes"
	"slices"

	"vigil/broker/internal/store"
)

// After a failed commit, an origin on disk has its removed messages again, and reuses the sequences of the new ones. A
// target on disk loses its copies in the same commit, but a target in memory would keep them. So its reader holds each
// message until the origin's state at the time of the read is committed.
//
// The reader cannot delay the read instead. A busy origin always has uncommitted changes, and its limits can remove a
// message before the commit.

// heldReads has the reads that have not changed the target yet, oldest first.
type heldReads struct {
	reads    []heldRead
	removed  int          // the number of elements at the start of reads that are no longer used
	content  bytes.Buffer // one buffer for all messages, so that a message needs no allocation
	messages uint64       // the number of reads that are not gaps
}

// heldRead is a message, or a gap that ends with seq.
type heldRead struct {
	commit store.CommitPoint
	isGap  bool
	seq    uint64
	time   int64

	subjectLen, headerLen, payloadLen int
}

const (
	// maxHeldBytes limits the memory of a reader that catches up while the disk is slow. It is about the size of the
	// commit in progress and the next one, so that a reader can keep up with the publishers.
	maxHeldBytes = 2 * defaultMaxStaged
	// maxIdleHeldBytes limits the buffers that a reader keeps for reuse, because an engine can have thousands of readers.
	maxIdleHeldBytes = 16 << 10
	// heldReadBytes is the size of a heldRead.
	heldReadBytes = 64
)

func (h *heldReads) len() int      { return len(h.reads) - h.removed }
func (h *heldReads) isEmpty() bool { return h.len() == 0 }
func (h *heldReads) isFull() bool  { return h.content.Len()+h.len()*heldReadBytes >= maxHeldBytes }

// needsCommit reports whether the oldest read is not committed yet.
func (h *heldReads) needsCommit() bool { return !h.isEmpty() && !h.reads[h.removed].commit.Reached() }

func (h *heldReads) addMessage(m *store.Message, commit store.CommitPoint) {
	h.reads = append(h.reads, heldRead{commit: commit, seq: m.Seq, time: m.Time,
		subjectLen: len(m.Subject), headerLen: len(m.Header), payloadLen: len(m.Payload)})
	h.content.Write(m.Subject)
	h.content.Write(m.Header)
	h.content.Write(m.Payload)
	h.messages++
}

func (h *heldReads) addGap(last uint64, commit store.CommitPoint) {
	h.reads = append(h.reads, heldRead{commit: commit, isGap: true, seq: last})
}

// first returns the oldest read. The message is valid until the next change. For a gap, it has only the sequence.
func (h *heldReads) first() (m store.Message, isGap bool) {
	read, b := h.reads[h.removed], h.content.Bytes()
	headerAt, payloadAt := read.subjectLen, read.subjectLen+read.headerLen
	return store.Message{Seq: read.seq, Time: read.time,
		Subject: b[:headerAt], Header: b[headerAt:payloadAt], Payload: b[payloadAt:read.size()]}, read.isGap
}

func (h *heldReads) removeFirst() {
	read := h.reads[h.removed]
	h.content.Next(read.size())
	if !read.isGap {
		h.messages--
	}
	h.removed++
	if h.removed >= h.len() { // not at each call, which would take quadratic time
		h.reads, h.removed = slices.Delete(h.reads, 0, h.removed), 0
	}
	h.shrink()
}

// dropUncommitted keeps the committed reads, because the origin may no longer have their messages.
func (h *heldReads) dropUncommitted() {
	for _, read := range slices.Backward(h.reads[h.removed:]) {
		if read.commit.Reached() {
			break
		}
		h.reads = h.reads[:len(h.reads)-1]
		h.content.Truncate(h.content.Len() - read.size())
		if !read.isGap {
			h.messages--
		}
	}
	h.shrink()
}

func (h *heldReads) shrink() {
	if h.isEmpty() && h.content.Cap()+cap(h.reads)*heldReadBytes > maxIdleHeldBytes {
		*h = heldReads{}
	}
}

func (r heldRead) size() int { return r.subjectLen + r.headerLen + r.payloadLen }
