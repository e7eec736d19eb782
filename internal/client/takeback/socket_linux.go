package takeback

import (
	"net"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"vigil/internal/failover"
)

// socket is the kernel's side of a Log.
type socket struct {
	conn *net.TCPConn
	raw  syscall.RawConn

	// For queued, which must not allocate a function for each call.
	query   func(fd uintptr)
	request uint
	answer  int
	err     error

	mu      sync.Mutex
	stopped int // a second descriptor from stop until release, else -1; guarded by mu
}

func socketOf(nc net.Conn) *socket {
	conn, isTCP := nc.(*net.TCPConn)
	if !isTCP {
		return nil
	}
	isMultipath, _ := conn.MultipathTCP() // its data can leave on another path
	raw, err := conn.SyscallConn()
	if isMultipath || err != nil {
		return nil
	}
	s := &socket{conn: conn, raw: raw, stopped: -1}
	s.query = func(fd uintptr) { s.answer, s.err = unix.IoctlGetInt(int(fd), s.request) }
	var isKnown bool
	_ = raw.Control(func(fd uintptr) { isKnown = failover.ReadTCP(int(fd)).Known })
	if _, ok := s.queued(false); !ok || !isKnown {
		return nil
	}
	return s
}

// queued returns the number of unsent bytes, or of all that are not acknowledged.
func (s *socket) queued(unacknowledged bool) (n int64, ok bool) {
	s.request = unix.SIOCOUTQNSD
	if unacknowledged {
		s.request = unix.SIOCOUTQ
	}
	err := s.raw.Control(s.query)
	return int64(s.answer), err == nil && s.err == nil
}

// stop makes the kernel ignore all packets of the connection. Otherwise an acknowledgement could arrive after the unsent
// bytes were counted, and the kernel would send them.
func (s *socket) stop() (isStopped bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.raw.Control(func(fd uintptr) { // fails if the connection is closed
		if !isCutOff(int(fd)) {
			return
		}
		second, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return
		}
		dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
		if err := unix.SetsockoptSockFprog(second, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll); err != nil {
			unix.Close(second)
			return
		}
		s.stopped, isStopped = second, true
	})
	if isStopped {
		s.conn.Close()
	}
	return isStopped
}

// isCutOff reports whether our data does not reach the server's kernel. That kernel may still send packets. One with a
// full buffer drops segments, too, but its server may only be paused.
func isCutOff(fd int) bool {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	tcp := failover.ReadTCP(fd)
	return err == nil && (info.State == unix.BPF_TCP_CLOSE || info.Retransmits > 0 && !tcp.WindowClosed || tcp.IsUnanswered())
}

// unreachable returns how many of the last bytes can be taken back: 0 without stop.
func (s *socket) unreachable(unacknowledged bool) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	info, err := unix.GetsockoptTCPInfo(s.stopped, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return 0
	}
	if unacknowledged {
		n, _ := unix.IoctlGetInt(s.stopped, unix.SIOCOUTQ) // 0 after an error
		return int64(n)
	}
	return max(0, int64(info.Notsent_bytes)-mayStillSend(info))
}

// mayStillSend returns how many new bytes a timer of the kernel could send without an acknowledgement. That is 0 after a
// retransmission, unless our own network has refused it.
func mayStillSend(info *unix.TCPInfo) int64 {
	if info.State == unix.BPF_TCP_CLOSE {
		return 0
	}
	inFlight := int64(info.Unacked) - int64(info.Sacked) - int64(info.Lost) + int64(info.Retrans)
	segments := max(0, int64(info.Snd_cwnd)-inFlight)
	if info.Retransmits == 0 {
		segments++ // a tail loss probe ignores the congestion window
	}
	return segments * int64(info.Snd_mss)
}

// release closes a stopped socket. Without mustDiscard, the kernel continues to send its data.
func (s *socket) release(mustDiscard bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped < 0 {
		return
	}
	// If these calls fail, the filter stays, which is the safe side.
	if mustDiscard {
		_ = unix.SetsockoptLinger(s.stopped, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	} else {
		_ = unix.SetsockoptInt(s.stopped, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0)
	}
	unix.Close(s.stopped)
	s.stopped = -1
}
