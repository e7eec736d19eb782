package proxy

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"vigil/internal/client/liveness"
)

const (
	// maxSpooled limits the memory for one client. It is more than the sockets between the client and the proxy usually hold.
	maxSpooled = 16 << 20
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
	rest       []byte // owned by the writer, and then by deliver
}

// leave ends all reads, and makes a blocked write return. Call deliver after the last write.
func (s *spool) leave() {
	s.deadlineMu.Lock()
	defer s.deadlineMu.Unlock()
	s.isLeft.Store(true)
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
	if len(s.rest)+len(b[n:]) > maxSpooled {
		return n, net.ErrClosed
	}
	s.rest = append(s.rest, b[n:]...)
	return len(b), nil
}

// deliver sends the rest of the output. It returns when the server has read it, when ctx ends, or after maxSpoolTime.
func (s *spool) deliver(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxSpoolTime)
	defer cancel()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	_ = s.Conn.SetDeadline(time.Time{})
	_, _ = s.Conn.Write(s.rest) // the events count these messages as unconfirmed
	s.rest = nil
	drain := liveness.HalfClose(s.Conn)
	drain(ctx)
}
