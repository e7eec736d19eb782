package proxy

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"vigil/internal/failover/liveness"
)

const (
	// maxSpooled limits the memory for one client. It is more than the sockets between the client and the proxy usually hold.
	maxSpooled = 16 << 20
	spoolBlock = 32 << 10
	// maxSpoolTime is how long a paused server has the time to read the client's data.
	maxSpoolTime = 2 * time.Minute
)

// spool is the socket of a peer, below TLS. After the proxy has left a paused server, it keeps all output in memory.
//
// A half-close would save only the data that the kernel has taken. More may wait in the relay and in the client's socket.
// The proxy must read that at once, because many clients cannot reconnect while their write is blocked.
type spool struct {
	*liveness.Socket

	deadlineMu sync.Mutex // keeps a new deadline from replacing the one that leave has set
	isLeft     atomic.Bool
	memory     *budget // set before isLeft

	// Owned by the writer, and then by deliver.
	rest net.Buffers // blocks of spoolBlock bytes
}

// leave ends all reads, and makes a blocked write return. Call deliver after the last write.
func (s *spool) leave(memory *budget) {
	s.deadlineMu.Lock()
	defer s.deadlineMu.Unlock()
	if !s.isLeft.Load() {
		s.memory = memory
		s.isLeft.Store(true)
	}
	_ = s.Socket.SetDeadline(time.Unix(1, 0)) // fails only if the connection is closed
}

// SetDeadline does nothing after leave.
func (s *spool) SetDeadline(t time.Time) error {
	s.deadlineMu.Lock()
	defer s.deadlineMu.Unlock()
	if s.isLeft.Load() {
		return nil
	}
	return s.Socket.SetDeadline(t)
}

func (s *spool) Write(b []byte) (n int, err error) {
	if !s.isLeft.Load() {
		n, err = s.Socket.Write(b)
		if err == nil || !s.isLeft.Load() {
			return n, err
		}
	}
	for n < len(b) {
		if len(s.rest) == 0 || len(s.rest[len(s.rest)-1]) == spoolBlock {
			isFree := len(s.rest) < maxSpooled/spoolBlock && s.memory.take(spoolBlock)
			if !isFree {
				return n, io.ErrShortWrite
			}
			s.rest = append(s.rest, make([]byte, 0, spoolBlock))
		}
		last := &s.rest[len(s.rest)-1]
		piece := b[n:min(len(b), n+spoolBlock-len(*last))]
		*last, n = append(*last, piece...), n+len(piece)
	}
	return n, nil
}

// deliver sends the rest of the output, calls read, and discards further input until the server closes the connection. It
// gives up when ctx ends, or after maxSpoolTime.
func (s *spool) deliver(ctx context.Context, read func()) {
	ctx, cancel := context.WithTimeout(ctx, maxSpoolTime)
	defer cancel()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	_ = s.Conn.SetDeadline(time.Time{})
	reserved := len(s.rest) * spoolBlock
	_, _ = s.rest.WriteTo(s.Conn) // after an error, the last PING gets no PONG
	s.rest = nil
	s.memory.free(reserved)
	liveness.SendFIN(s.Conn)
	read()
	_, _ = io.Copy(io.Discard, s.Conn)
}
