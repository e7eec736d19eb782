package broker

import (
	"cmp"
	"net"
	"syscall"
	"unsafe"

	"vigil/broker/internal/netpoll"
)

// limitUnsent limits the output that waits in the kernel, see maxNotSent.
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
		s.Control(func(fd int) { query(uintptr(fd)) })
	}
	return int64(in), int64(out)
}

// polledLeaf is the transport of a leafConn without TLS and WebSocket. The poller watches its socket, like that of
// a client. A goroutine of its own would have to be woken for each PONG, and each time that the socket is full.
type polledLeaf struct {
	*socket
	lc    *leafConn
	ended chan error // gets the error that ends the reading
}

// polledTransport returns a transport with a duplicate of the connection's socket. It returns nil if there is
// no poller or no free descriptor.
func (lc *leafConn) polledTransport() leafTransport {
	p := lc.broker.sharedPoller()
	if p == nil {
		return nil
	}
	fd, ok := netpoll.Dup(lc.raw.tcp)
	if !ok {
		return nil
	}
	lc.socket = &socket{client: lc.client}
	t := &polledLeaf{lc.socket, lc, make(chan error, 1)}
	t.Init(p, fd, &lc.task, t)
	return t
}

func (t *polledLeaf) readLoop() error {
	_ = t.lc.raw.Close() // the duplicate stays open
	t.lc.WakeUp()        // the read buffer may have input
	t.lc.startPolling()
	return <-t.ended
}

func (t *polledLeaf) TryWrite(p []byte) (int, error) {
	n, err := t.Write(p)
	t.lc.raw.written.Add(int64(n))
	return n, err
}

// Turn is like socket.turn.
func (t *polledLeaf) Turn(events uint32) (left uint32) {
	lc := t.lc
	if events&syscall.EPOLLOUT != 0 {
		lc.Out.OnWritable()
	}
	if events &^= syscall.EPOLLOUT; events == 0 {
		return 0
	}
	if t.readEnded {
		return t.drainSome()
	}
	n, readErr := t.tryRead(&lc.in)
	if n > 0 {
		lc.raw.markRead()
		lc.in.Received(n)
	}
	isSmall, messages := lc.RecordRead(n), lc.Traffic().InMsgs
	if err := cmp.Or(lc.parse(), readErr); err != nil {
		t.readEnded = true
		t.ended <- err
		return 0
	}
	if isSmall && lc.Traffic().InMsgs != messages { // PONGs also arrive during large writes
		t.Poller().CountSmallBatch()
	}
	lc.in.Shrink()
	if n == 0 {
		return 0
	}
	return t.eventsLeft(events)
}
