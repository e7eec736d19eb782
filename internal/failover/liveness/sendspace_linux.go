package liveness

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// SendSpace finds out whether a small write would wait. It is for one goroutine at a time. Its methods accept nil.
type SendSpace struct {
	socket  syscall.RawConn
	poll    func(fd uintptr) // sets writes; a new closure for each call would be allocated
	perPoll int              // small writes that a writable socket accepts
	writes  int              // small writes that it still accepts
}

const (
	// smallWriteCost is above the part of the send buffer that a small write takes, with the kernel's own data.
	smallWriteCost = 4 << 10
	// maxWritesPerPoll is enough to make the cost of a poll negligible.
	maxWritesPerPoll = 16
)

// NewSendSpace returns nil unless nc is a plain socket. Any other transport may wait for reasons of its own. The size of
// the send buffer must not be lowered afterwards.
func NewSendSpace(nc net.Conn) *SendSpace {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return nil
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	var size int
	err = control(nc, func(fd int) (err error) {
		size, err = unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF)
		return err
	})
	if err != nil {
		return nil
	}
	free := size / 3 // Linux calls a socket writable only if this much of its buffer is free
	s := &SendSpace{socket: socket, perPoll: min(max(free/smallWriteCost, 1), maxWritesPerPoll)}
	s.poll = s.pollSocket
	return s
}

func (s *SendSpace) pollSocket(fd uintptr) {
	fds := [1]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}
	_, err := unix.Poll(fds[:], 0)
	if err == nil && fds[0].Revents == unix.POLLOUT {
		s.writes = s.perPoll
	}
}

// Take reports whether the socket accepts SmallWrite bytes at once, and counts that write. It does not wait.
func (s *SendSpace) Take() bool {
	if s == nil {
		return false
	}
	if s.writes == 0 {
		_ = s.socket.Control(s.poll) // a closed socket has no space
	}
	if s.writes == 0 {
		return false
	}
	s.writes--
	return true
}

// Forget must be called for each write that Take has not counted.
func (s *SendSpace) Forget() {
	if s != nil {
		s.writes = 0
	}
}
