package takeback

import (
	"cmp"
	"net"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"vigil/internal/failover"
)

// socket is the kernel's side of a Log.
type socket struct {
	raw     syscall.RawConn
	request uint // the ioctl that counts the bytes to take back

	// For queued, which must not allocate a function for each call.
	query  func(fd uintptr)
	answer int32
	err    error
}

func socketOf(nc net.Conn, unacknowledged bool) *socket {
	conn, isTCP := nc.(*net.TCPConn)
	if !isTCP {
		return nil
	}
	isMultipath, _ := conn.MultipathTCP() // its data can leave on another path
	raw, err := conn.SyscallConn()
	if isMultipath || err != nil {
		return nil
	}
	s := &socket{raw: raw, request: unix.SIOCOUTQNSD}
	if unacknowledged {
		s.request = unix.SIOCOUTQ
	}
	s.query = func(fd uintptr) { s.answer, s.err = s.count(fd) }
	var isKnown bool
	_ = raw.Control(func(fd uintptr) { isKnown = failover.ReadTCP(int(fd)).Known })
	if _, ok := s.queued(); !ok || !isKnown {
		return nil
	}
	return s
}

// queued returns the number of unsent bytes, or of all that are not acknowledged.
func (s *socket) queued() (n int64, ok bool) {
	err := s.raw.Control(s.query)
	return int64(s.answer), err == nil && s.err == nil
}

// stop resets the connection, and returns the counts around that. It may run at the same time as queued.
func (s *socket) stop() (c counts, err error) {
	controlErr := s.raw.Control(func(fd uintptr) {
		var errs [5]error
		c.before, errs[0] = s.count(fd)
		errs[1] = disconnect(fd)
		c.afterFirst, errs[2] = s.count(fd)
		errs[3] = disconnect(fd)
		c.afterSecond, errs[4] = s.count(fd)
		err = cmp.Or(errs[:]...)
	})
	return c, cmp.Or(controlErr, err)
}

func (s *socket) count(fd uintptr) (int32, error) {
	n, err := unix.IoctlGetUint32(int(fd), s.request)
	return int32(n), os.NewSyscallError("ioctl", err)
}

// disconnect sends a reset, and discards the socket's data, but keeps the descriptor. It needs no privilege. Package unix has
// no address of the family AF_UNSPEC.
func disconnect(fd uintptr) error {
	nowhere := unix.RawSockaddr{Family: unix.AF_UNSPEC}
	_, _, errno := unix.Syscall(unix.SYS_CONNECT, fd, uintptr(unsafe.Pointer(&nowhere)), unsafe.Sizeof(nowhere))
	if errno != 0 {
		return os.NewSyscallError("connect", errno)
	}
	return nil
}
