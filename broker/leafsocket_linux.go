package broker

import (
	"net"
	"os"
	"syscall"
	"unsafe"
)

// limitUnsent limits the output that waits in the kernel, see maxNotSent.
func limitUnsent(conn *net.TCPConn) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = setNotSentLowat(int(fd)) }) // without it, PINGs only wait longer
	}
}

// unacknowledged returns the number of written bytes that the peer's TCP has not acknowledged (SIOCOUTQ in
// tcp(7)). It returns 0 if the kernel does not report it.
func unacknowledged(conn *net.TCPConn) int64 {
	var n int32
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_, _, _ = syscall.Syscall(syscall.SYS_IOCTL, fd, syscall.TIOCOUTQ, uintptr(unsafe.Pointer(&n)))
		})
	}
	return int64(n)
}

// directTransport is the transport of a leafConn without TLS and WebSocket. Publishers write to its socket
// themselves, as to that of a client. A goroutine writes only while the socket is full.
type directTransport struct {
	*plainTransport
	socket *leafSocket
	raw    syscall.RawConn
}

// transport returns the transport for writing to s itself.
func (s *leafSocket) transport(plain *plainTransport) transport {
	raw, err := s.tcp.SyscallConn()
	if err != nil {
		return plain
	}
	return &directTransport{plain, s, raw}
}

func (t *directTransport) tryWrite(p []byte) (int, error) { return t.writeOnce(p, false) }

// callWritable starts a goroutine, like that of plainTransport.
func (t *directTransport) callWritable(bool) {
	t.client.broker.wg.Go(func() {
		t.client.out.resumeWriting(func(p []byte) (int, error) { return t.writeOnce(p, true) })
	})
}

// writeOnce writes as much of p as the socket takes. If wait is set, it waits until that is at least a byte.
func (t *directTransport) writeOnce(p []byte, wait bool) (n int, err error) {
	var errno error
	err = t.raw.Write(func(fd uintptr) (done bool) {
		n, errno = retryEINTR(writeSocket, int(fd), p)
		return errno != syscall.EAGAIN || !wait
	})
	if t.socket.written.Add(int64(n)); err == nil && errno != syscall.EAGAIN {
		err = os.NewSyscallError("write", errno)
	}
	return n, err
}
