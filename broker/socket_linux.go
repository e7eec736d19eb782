package broker

import (
	"io"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/broker/internal/netpoll"
)

// socket is a TCP or Unix socket of a client. The broker's poller watches it in place of the
// Go runtime. So an idle client needs no goroutine, stack or buffer. socket is the transport
// of most clients on Linux. The interface transport describes the methods that have no comment
// here.
type socket struct {
	// Fixed after construction.
	netpoll.Socket
	unix   bool // a Unix socket
	client *client
	tls    *polledTLS    // nil if the client cannot use TLS
	framed *framedSocket // nil unless it is a WebSocket connection

	// interrupted is set by interrupt: tryRead then returns an error.
	interrupted atomic.Bool
	// drainDone is set while drain waits. The channel is closed at the end of the input.
	drainDone atomic.Pointer[chan struct{}]

	// Used only in the client's worker turns.
	readEnded    bool  // the client's input is no longer handled, because the client is being closed
	full         bool  // the last read filled its buffer: there may be more data
	drainedBytes int32 // how many bytes drain has read and discarded
}

// close closes the socket. A WebSocket connection first sends its close frame, if it can still
// write.
func (s *socket) close() error {
	if s.framed == nil || s.IsClosed() || !s.client.Out.EndWith(s.framed.end) {
		s.CloseNow()
	}
	return nil
}

func (s *socket) closeWrite() (err error) {
	s.Control(func(fd int) {
		if s.tls != nil {
			s.tls.closeWrite()
		}
		if s.framed != nil {
			s.framed.closeWrite()
		}
		err = os.NewSyscallError("shutdown", syscall.Shutdown(fd, syscall.SHUT_WR))
	})
	return err
}

func (s *socket) interrupt() {
	s.interrupted.Store(true)
	s.Post(syscall.EPOLLIN)
}

// tryRead reads once, without waiting, into the read buffer. It returns 0 and no error if
// no data has arrived.
func (s *socket) tryRead(in *mem.Input) (int, error) {
	if s.interrupted.Load() {
		return 0, os.ErrDeadlineExceeded
	}
	if s.tls != nil && s.tls.conn.Load() != nil {
		return s.tls.tryRead(in)
	}
	if s.framed != nil {
		return s.framed.tryRead(in)
	}
	space := in.Space(mem.ReadBuffer)
	n, err := s.Read(space)
	// A read from a Unix socket also ends after data that came with a descriptor, so there may be more.
	s.full = n == len(space) || n > 0 && s.unix
	if n == 0 {
		in.Shrink()
	}
	return n, err
}

func (s *socket) TryWrite(p []byte) (n int, err error) {
	if s.tls != nil && s.tls.conn.Load() != nil {
		return s.tls.tryWrite(p)
	}
	if s.framed != nil {
		return s.framed.tryWrite(p)
	}
	return s.Write(p)
}

// Unwrapped returns the socket for direct writes, or nil if the connection has TLS or WebSocket frames.
func (s *socket) Unwrapped() *netpoll.Socket {
	if s.framed != nil || s.tls != nil && s.tls.conn.Load() != nil {
		return nil
	}
	return &s.Socket
}

func (s *socket) CallWritable(yield bool) {
	if yield {
		s.Post(syscall.EPOLLOUT)
	} else {
		s.WatchWritable()
	}
}

// Turn is a worker turn of the client: it writes queued output, reads once and handles the
// input.
func (s *socket) Turn(events uint32) (left uint32) {
	c := s.client
	if events&syscall.EPOLLOUT != 0 {
		c.Out.OnWritable()
	}
	if events &^= syscall.EPOLLOUT; events == 0 {
		return 0
	}
	if s.tls != nil && s.tls.negotiating.Load() && !c.rejected {
		return s.tls.Turn(events)
	}
	if s.readEnded {
		return s.drainSome()
	}
	if c.pending != nil {
		return s.turnPending(events)
	}
	n, err := s.tryRead(&c.in)
	if n == 0 && err == nil {
		return 0
	}
	isSmall := c.RecordRead(n)
	if isSmall {
		s.Poller().CountSmallBatch()
	}
	if broken, ended := c.handleRead(n, err); ended {
		return s.endReading(broken)
	}
	c.in.Shrink() // so that other clients can use the buffer
	return s.eventsLeft(events)
}

// eventsLeft returns the events for the turn after one that has read data, or 0 if no turn is needed.
func (s *socket) eventsLeft(events uint32) uint32 {
	if s.full || events&endEvents != 0 {
		// There is more data, or the next read returns the end of the input.
		return events | syscall.EPOLLIN
	}
	return 0
}

// endReading stops reading, and closes the client. broken is its protocol error, or nil.
func (s *socket) endReading(broken *closing.Violation) (left uint32) {
	s.readEnded = true
	s.client.in.Release()
	s.client.cleanUpSoon(broken)
	return 0
}

// turnPending is a turn of a client whose login needs a slow check. When the result is
// available, the client's input is parsed again. If the client has disconnected or is being
// closed, it is removed from the queue of checks. A check that has begun is not canceled.
func (s *socket) turnPending(events uint32) (left uint32) {
	c := s.client
	login := c.pending
	stopped := s.IsClosed() || s.interrupted.Load()
	switch {
	case !login.done.Load():
		connected := !stopped && events&(syscall.EPOLLHUP|syscall.EPOLLERR) == 0
		if connected || !c.broker.loginSlots.Cancel(login.waiting) {
			login.events |= events // the client is still connected, or its check has begun
			return 0
		}
	case !stopped:
		broken := c.parse()
		if broken != nil {
			return s.endReading(broken)
		}
		if c.pending == login { // Reload has made the check unnecessary
			c.pending = nil
		}
		c.in.Shrink()
		return login.events | syscall.EPOLLIN
	}
	// The client has disconnected, or is being closed. The error of a read is the reason.
	_, err := s.tryRead(&c.in)
	if err == nil {
		err = io.EOF
	}
	c.setReason(closing.ReadReason(err))
	return s.endReading(nil)
}

// endEvents are the events that require another read, even if the last read did not fill its
// buffer. (Usually such a short read shows that no data is left.) The extra read returns the end
// of the input, or the data after a TCP urgent byte.
const endEvents = syscall.EPOLLRDHUP | syscall.EPOLLHUP | syscall.EPOLLERR | syscall.EPOLLPRI

func (s *socket) drain(until time.Time) {
	done := make(chan struct{})
	s.drainDone.Store(&done)
	s.Post(syscall.EPOLLIN)
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
}

// drainSome reads once and discards the data, if drain waits.
func (s *socket) drainSome() (left uint32) {
	done := s.drainDone.Load()
	if done == nil {
		return 0
	}
	b := mem.Get(mem.ReadBuffer)
	defer mem.Put(b)
	n, err := s.Read(b[:cap(b)])
	if s.drainedBytes += int32(n); err != nil || s.drainedBytes > closing.MaxDrained {
		s.drainDone.Store(nil)
		close(*done)
		return 0
	}
	if n == 0 {
		return 0
	}
	return syscall.EPOLLIN // there may be more data
}
