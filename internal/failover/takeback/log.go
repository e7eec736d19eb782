// Package takeback recovers published messages from the socket of a connection whose server's machine does not answer.
//
// TCP sends only a few segments without an acknowledgement. All later data waits in our kernel, so the server cannot have
// it, and another connection can send it without causing a duplicate. The kernel does not return that data, only its length.
// So a Log has a copy of the messages that may still be there.
//
// It needs Linux, and a plain *net.TCPConn: the bytes of another transport are not those that the kernel counts. It needs
// no privilege.
package takeback

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"vigil/connection"
)

// blockSize is the amount of data after which a Log asks the kernel how much has left.
const blockSize = 16 << 10

// maxReused has room for a message of the usual max_payload. A quiet connection may keep one block.
const maxReused = 2 << 20

// block has the operations of some writes.
type block struct {
	data   []byte
	writes []write
	end    int64 // the socket's count of bytes after the last write
}

type write struct {
	length int
	offset int64 // the socket's count of bytes before it
}

var blocks = sync.Pool{New: func() any { return new(block) }}

// Log has the last messages that a socket has accepted. A nil Log takes nothing back.
//
// Stop may be called during a write or an Add. The other methods must not run at the same time as each other, or as a write.
type Log struct {
	// Fixed after construction.
	socket   *socket
	accepted *atomic.Int64

	blocks []*block // the oldest first

	// Set by Stop.
	counts         counts
	acceptedAtStop int64
	stopErr        error
}

// NewLog returns nil if nc does not support a take-back. accepted counts the bytes that nc has accepted, below TLS. With
// unacknowledged, Take also returns the messages that were sent and not acknowledged. The server may have those.
func NewLog(nc net.Conn, accepted *atomic.Int64, unacknowledged bool) *Log {
	s := socketOf(nc, unacknowledged)
	if s == nil {
		return nil
	}
	return &Log{socket: s, accepted: accepted}
}

// Add is called after a write, with its operations, and the count of accepted bytes before it. Pass no operations if there
// is no message among them: such calls free the memory of an idle connection.
func (l *Log) Add(ops []byte, offset int64) {
	if l == nil {
		return
	}
	last := len(l.blocks) - 1
	isFull := len(ops) >= blockSize || last >= 0 && len(l.blocks[last].data) >= blockSize
	if isFull || len(ops) == 0 && last > 0 {
		hasAllLeft := l.trim()
		if hasAllLeft { // the usual case on a fast link, which saves the copy
			return
		}
	}
	if len(ops) == 0 {
		return
	}
	if isFull || last < 0 {
		l.blocks = append(l.blocks, blocks.Get().(*block))
	}
	b := l.blocks[len(l.blocks)-1]
	b.data, b.writes, b.end = append(b.data, ops...), append(b.writes, write{len(ops), offset}), l.accepted.Load()
}

// trim frees the blocks that cannot be taken back any more.
func (l *Log) trim() (hasAllLeft bool) {
	accepted := l.accepted.Load()
	queued, ok := l.socket.queued()
	n := 0
	for ; ok && n < len(l.blocks) && l.blocks[n].end <= accepted-queued; n++ {
		if b := l.blocks[n]; cap(b.data) <= maxReused {
			b.data, b.writes = b.data[:0], b.writes[:0]
			blocks.Put(b)
		}
	}
	l.blocks = slices.Delete(l.blocks, 0, n)
	return ok && queued == 0
}

// Stop resets the connection, and records how much had left. The kernel discards its data, also the few segments that it
// would have sent again after a short cut. The caller must close the socket, and call Take when the last write has returned.
func (l *Log) Stop() {
	if l != nil {
		l.acceptedAtStop = l.accepted.Load()
		l.counts, l.stopErr = l.socket.stop()
	}
}

// Take returns the messages whose last byte had not left at Stop, in order. After an error, there are none.
func (l *Log) Take() (messages []byte, count connection.Tally, err error) {
	if l == nil {
		return nil, count, ErrUnsupported
	}
	if l.stopErr != nil {
		return nil, count, l.stopErr
	}
	accepted := l.accepted.Load()
	unsent, err := l.counts.unsent(accepted - l.acceptedAtStop)
	if err != nil {
		return nil, count, err
	}
	messages, count = messagesAfter(l.blocks, accepted-unsent)
	l.blocks = nil
	return messages, count, nil
}

// messagesAfter returns the messages that end after an offset. TLS only adds bytes, so with it, a message ends at the
// computed offset or later.
func messagesAfter(all []*block, offset int64) (messages []byte, count connection.Tally) {
	for _, b := range all {
		data := b.data
		for _, w := range b.writes {
			for end := 0; end < w.length; {
				length, publishes := Operation(data[end:w.length])
				end += length
				if publishes && w.offset+int64(end) > offset {
					messages = append(messages, data[end-length:end]...)
					count.Messages++
				}
			}
			data = data[w.length:]
		}
	}
	count.Bytes = int64(len(messages))
	return messages, count
}
