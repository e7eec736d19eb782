package broker

import (
	"net"
	"sync/atomic"
	"syscall"
	"unsafe"

	"vigil/broker/internal/netpoll"
	"vigil/broker/internal/transport"
)

// limitUnsent limits the output that waits in the kernel, so that a PING can overtake the rest.
func limitUnsent(conn *net.TCPConn) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = netpoll.LimitUnsent(int(fd)) }) // without it, PINGs only wait longer
	}
}

// kernelQueues returns the number of received bytes that are not read yet, and of written bytes that the peer's TCP has
// not acknowledged (SIOCINQ and SIOCOUTQ in tcp(7)). A number is 0 if the kernel does not report it.
func (lc *leafConn) kernelQueues() (unread, unacknowledged int64) {
	var in, out int32
	query := func(fd uintptr) {
		_, _, _ = syscall.Syscall(syscall.SYS_IOCTL, fd, syscall.TIOCINQ, uintptr(unsafe.Pointer(&in)))
		_, _, _ = syscall.Syscall(syscall.SYS_IOCTL, fd, syscall.TIOCOUTQ, uintptr(unsafe.Pointer(&out)))
	}
	if s := lc.socket; s == nil {
		if raw, err := lc.raw.tcp.SyscallConn(); err == nil {
			_ = raw.Control(query)
		}
	} else {
		s.Unwrapped().Control(func(fd int) { query(uintptr(fd)) })
	}
	return int64(in), int64(out)
}

// tryPoll makes the poller watch a duplicate of the socket, like that of a client. It is for connections without TLS and
// WebSocket. A goroutine of their own would have to be woken for each PONG, and each time that the socket is full. tryPoll
// does nothing if there is no poller or no free descriptor.
func (lc *leafConn) tryPoll() {
	p := lc.broker.sharedPoller()
	if p == nil {
		return
	}
	fd, ok := netpoll.Dup(lc.raw.tcp)
	if !ok {
		return
	}
	lc.socket = transport.NewSocket(p, fd, &lc.task, lc, false)
	lc.conn, lc.readEnded = countingSocket{lc.socket, &lc.raw.written}, make(chan error, 1)
}

// countingSocket counts the bytes that the socket has taken.
type countingSocket struct {
	*transport.Socket
	written *atomic.Int64
}

func (s countingSocket) TryWrite(p []byte) (int, error) {
	n, err := s.Socket.TryWrite(p)
	s.written.Add(int64(n))
	return n, err
}

// readPolled is readLoop after a successful tryPoll. It waits while the poller runs the connection.
func (lc *leafConn) readPolled() error {
	_ = lc.raw.Close() // the duplicate stays open
	lc.WakeUp()        // the read buffer may have input
	lc.startPolling()
	return <-lc.readEnded
}

// Turn is a worker turn of the connection.
func (lc *leafConn) Turn(events uint32) (left uint32) {
	events, mayRead := lc.socket.BeginTurn(events)
	if !mayRead {
		return events
	}
	var err error
	left, stopped := lc.socket.ReadOnce(events, &lc.in, func(n int, readErr error) (stop bool) {
		if n > 0 {
			lc.raw.markRead()
		}
		isSmall, messages := lc.RecordRead(n), lc.Traffic().InMsgs
		err = lc.handleRead(n, readErr)
		if err == nil && isSmall && lc.Traffic().InMsgs != messages { // PONGs also arrive during large writes
			lc.socket.Worker().CountSmallBatch()
		}
		return err != nil
	})
	if stopped {
		lc.readEnded <- err
	}
	return left
}
