package broker

import (
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
)

// socket is a TCP or Unix socket of a client. The broker's poller watches it in place of the
// Go runtime. So an idle client needs no goroutine, stack or buffer. socket is the transport
// of most clients on Linux. The interface transport describes the methods that have no comment
// here.
type socket struct {
	// Fixed after construction.
	fd     int
	unix   bool // a Unix socket
	poller *poller
	task   *task         // the poller runs it when the socket is ready
	client *client       // nil for the acceptor's socket
	tls    *polledTLS    // nil if the client cannot use TLS
	framed *framedSocket // nil unless it is a WebSocket connection

	// users counts the system calls in progress. close adds closedBit. The descriptor is
	// closed when the last system call has ended, so that no call uses a descriptor that
	// already belongs to another connection.
	users atomic.Int64
	// watchesWritable is set after poller.watchWritable.
	watchesWritable atomic.Bool
	// interrupted is set by interrupt: tryRead then returns an error.
	interrupted atomic.Bool
	// drainDone is set while drain waits. The channel is closed at the end of the input.
	drainDone atomic.Pointer[chan struct{}]

	// Used only in the client's worker turns.
	readEnded    bool // the client's input is no longer handled, because the client is being closed
	full         bool // the last read filled its buffer: there may be more data
	drainedBytes int  // how many bytes drain has read and discarded
}

// closedBit is added to socket.users when the socket is closed. The number of system calls in
// progress is always smaller.
const closedBit = 1 << 32

// tcpNotSentLowat is TCP_NOTSENT_LOWAT from linux/tcp.h. Package syscall lacks it.
const tcpNotSentLowat = 25

// maxNotSent is how many unsent bytes of a client's output the kernel may hold. The rest
// waits in the client's outbox, where its size is limited and a PING can overtake it. With a
// small limit, the broker also detects progress sooner: the kernel reports a socket as
// writable again only when half of the limit is free. The limit does not slow down sending,
// because it does not include data that was sent and not acknowledged yet.
const maxNotSent = 256 << 10

// setNotSentLowat limits a TCP socket's unsent output to maxNotSent.
func setNotSentLowat(fd int) error {
	return syscall.SetsockoptInt(fd, syscall.IPPROTO_TCP, tcpNotSentLowat, maxNotSent)
}

// detachSocket returns a duplicate of conn's socket, and closes conn. If there is no free
// descriptor, it does nothing and returns false.
func detachSocket(conn net.Conn) (fd int, ok bool) {
	fd, ok = dupSocket(conn.(syscall.Conn))
	if !ok {
		return -1, false
	}
	_ = setNotSentLowat(fd) // fails for a Unix socket, which does not need it
	_ = conn.Close()        // the duplicate stays open
	return fd, true
}

// dupSocket duplicates the descriptor of a socket of package net.
func dupSocket(socket syscall.Conn) (fd int, ok bool) {
	raw, err := socket.SyscallConn()
	if err != nil {
		return -1, false
	}
	fd = -1
	err = raw.Control(func(original uintptr) {
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
		if fd, err = syscall.Dup(int(original)); err == nil {
			syscall.CloseOnExec(fd)
		}
	})
	return fd, err == nil && fd >= 0
}

// acquire must be called before a system call. It returns false if the socket is closed.
func (s *socket) acquire() bool {
	for {
		n := s.users.Load()
		if n&closedBit != 0 {
			return false
		}
		if s.users.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// release must be called after the system call.
func (s *socket) release() {
	if s.users.Add(-1) == closedBit {
		s.poller.remove(s.fd)
		_ = syscall.Close(s.fd)
	}
}

// close closes the socket. A WebSocket connection first sends its close frame, if it can still
// write.
func (s *socket) close() error {
	if s.framed == nil || s.isClosed() || !s.client.out.endWith(s.framed.end) {
		s.closeNow()
	}
	return nil
}

// closeNow closes the socket without a close frame.
func (s *socket) closeNow() {
	if !s.acquire() {
		return
	}
	if n := s.users.Or(closedBit); n&closedBit == 0 {
		if n > 1 { // another system call delays the close, but the client must see the end now
			_ = syscall.Shutdown(s.fd, syscall.SHUT_RDWR)
		}
		// In the next turn, reading and writing fail, and the client is cleaned up.
		s.poller.postFirst(s.task, syscall.EPOLLIN|syscall.EPOLLOUT)
	}
	s.release()
}

func (s *socket) isClosed() bool { return s.users.Load()&closedBit != 0 }

func (s *socket) closeWrite() error {
	if !s.acquire() {
		return nil
	}
	defer s.release()
	if s.tls != nil {
		s.tls.closeWrite()
	}
	if s.framed != nil {
		s.framed.closeWrite()
	}
	return os.NewSyscallError("shutdown", syscall.Shutdown(s.fd, syscall.SHUT_WR))
}

func (s *socket) interrupt() {
	s.interrupted.Store(true)
	s.poller.post(s.task, syscall.EPOLLIN)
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
	n, err := s.readRaw(space)
	// A read from a Unix socket also ends after data that came with a descriptor, so there may be more.
	s.full = n == len(space) || n > 0 && s.unix
	if n == 0 {
		in.Shrink()
	}
	return n, err
}

// readRaw reads once, without TLS or frames. It returns 0 and no error if no data has arrived.
func (s *socket) readRaw(p []byte) (int, error) {
	if !s.acquire() {
		return 0, net.ErrClosed
	}
	defer s.release()
	switch n, err := retryEINTR(readSocket, s.fd, p); {
	case err == syscall.EAGAIN:
		return 0, nil
	case err != nil:
		return 0, os.NewSyscallError("read", err)
	case n == 0:
		return 0, io.EOF
	default:
		return n, nil
	}
}

func (s *socket) tryWrite(p []byte) (n int, err error) {
	if s.tls != nil && s.tls.conn.Load() != nil {
		return s.tls.tryWrite(p)
	}
	if s.framed != nil {
		return s.framed.tryWrite(p)
	}
	return s.writeRaw(p)
}

// isPlain reports whether the socket has neither TLS nor WebSocket frames.
func (s *socket) isPlain() bool { return s.framed == nil && (s.tls == nil || s.tls.conn.Load() == nil) }

// writeRaw writes p as it is, without TLS or frames.
func (s *socket) writeRaw(p []byte) (n int, err error) { return s.writeWith(writeSocket, p) }

// writeMore is like writeRaw, for a few bytes before more data, such as a frame header. The
// kernel sends both together.
func (s *socket) writeMore(p []byte) (n int, err error) {
	return s.writeWith(func(fd int, p []byte) (int, error) {
		return syscall.SendmsgN(fd, p, nil, nil, syscall.MSG_MORE)
	}, p)
}

// writeWith writes as much of p as possible without waiting. call makes the system call.
func (s *socket) writeWith(call func(int, []byte) (int, error), p []byte) (n int, err error) {
	if !s.acquire() {
		return 0, net.ErrClosed
	}
	defer s.release()
	for n < len(p) {
		m, err := retryEINTR(call, s.fd, p[n:])
		if err == syscall.EAGAIN {
			return n, nil
		}
		if err != nil {
			return n, os.NewSyscallError("write", err)
		}
		n += m
	}
	return n, nil
}

func (s *socket) callWritable(yield bool) {
	if yield {
		s.poller.post(s.task, syscall.EPOLLOUT)
		return
	}
	if s.watchesWritable.Load() || !s.acquire() {
		return // already watched, or closed
	}
	defer s.release()
	if s.poller.watchWritable(s.fd) == nil { // also reports a socket that is writable already
		s.watchesWritable.Store(true)
	}
}

// turn is a worker turn of the client: it writes queued output, reads once and handles the
// input.
func (s *socket) turn(events uint32) (left uint32) {
	c := s.client
	if events&syscall.EPOLLOUT != 0 {
		c.out.onWritable()
	}
	if events &^= syscall.EPOLLOUT; events == 0 {
		return 0
	}
	if s.tls != nil && s.tls.negotiating.Load() && !c.rejected {
		return s.tls.turn(events)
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
	if !c.publish.large && n < largeBatch { // not only the rest of a large write
		s.poller.countSmallBatch()
	}
	c.publish.large = n >= largeBatch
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
	stopped := s.isClosed() || s.interrupted.Load()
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
	s.poller.post(s.task, syscall.EPOLLIN)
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
	n, err := s.readRaw(b[:cap(b)])
	if s.drainedBytes += n; err != nil || s.drainedBytes > maxDrained {
		s.drainDone.Store(nil)
		close(*done)
		return 0
	}
	if n == 0 {
		return 0
	}
	return syscall.EPOLLIN // there may be more data
}

// retryEINTR repeats a system call that was interrupted by a signal.
func retryEINTR(call func(int, []byte) (int, error), fd int, p []byte) (int, error) {
	for {
		n, err := call(fd, p)
		if err != syscall.EINTR {
			return max(n, 0), err
		}
	}
}
