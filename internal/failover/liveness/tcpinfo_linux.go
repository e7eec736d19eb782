package liveness

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"vigil/connection"
)

// readTCPInfo gets the kernel's data about a connection, with two system calls of about a microsecond. They do not wait
// for a blocked write.
func readTCPInfo(nc net.Conn, read, written int64) (tcp connection.TCPEvidence, buffer ServerBuffer) {
	var info *unix.TCPInfo
	var unread int
	err := control(nc, func(fd int) (err error) {
		// The first number of SO_MEMINFO is SK_MEMINFO_RMEM_ALLOC. Kernels before 4.12 do not have it: unread is 0 then.
		unread, _ = unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MEMINFO)
		info, err = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		return err
	})
	if err != nil || !isPossible(info, read, written) {
		return tcp, buffer
	}
	tcp = connection.TCPEvidence{
		Known:       true,
		Unacked:     int(info.Unacked),
		Backoff:     int(info.Backoff),
		Retransmits: int(info.Retransmits),
		SinceData:   time.Duration(info.Last_data_recv) * time.Millisecond,
		SinceAck:    time.Duration(info.Last_ack_recv) * time.Millisecond,
		// Kernels before 5.4 do not report the window, so Snd_wnd is 0 there. A window that is really zero also
		// shows in unsent data, and in time that the sender has waited for the window.
		ZeroWindow: info.Snd_wnd == 0 && info.Notsent_bytes > 0 && info.Rwnd_limited > 0,
		Probes:     int(info.Probes),
		Unsent:     int(info.Notsent_bytes),
		Unread:     unread,
		Segments:   info.Segs_in,
		Delivered:  int(info.Delivered),
		Acked:      max(0, int64(info.Bytes_acked)-1), // Bytes_acked counts the SYN as one byte
		RTT:        time.Duration(info.Rtt) * time.Microsecond,
		Sent:       int(info.Segs_out),
		Resent:     int(info.Total_retrans),
	}
	buffer.Window = int64(info.Snd_wnd) // since Linux 5.4
	buffer.HasGap = info.Sacked > 0     // without SACK, Linux counts duplicate acknowledgements there
	return tcp, buffer
}

// isPossible reports whether TCP_INFO can be true for a connection. read and written are the numbers of bytes that the
// program has read and written on it.
//
// gVisor leaves most fields zero, and kernels before 4.6 do not have those that are needed here. With SMC, or when the
// first path of Multipath TCP has ended, the data does not pass through this TCP connection, and its counters do not
// change.
func isPossible(info *unix.TCPInfo, read, written int64) bool {
	switch {
	case info.Segs_in == 0 || info.Snd_mss == 0: // the handshake sets both
		return false
	case uint64(read) > info.Bytes_received, read > 0 && info.Data_segs_in == 0:
		return false
	case info.State != unix.BPF_TCP_ESTABLISHED: // a reset empties the write queue
		return true
	}
	// Each byte that was written is acknowledged, in flight or unsent.
	return info.Unacked > 0 || uint64(written) <= info.Bytes_acked+uint64(info.Notsent_bytes)
}

// HasPeerClosed reports whether a FIN or a reset has arrived, even if no read has returned it yet.
func HasPeerClosed(nc net.Conn) bool {
	var info *unix.TCPInfo
	err := control(nc, func(fd int) (err error) {
		info, err = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		return err
	})
	return err == nil && (info.State == unix.BPF_TCP_CLOSE_WAIT || info.State == unix.BPF_TCP_CLOSE)
}

// IsConnected reports whether the handshake of TCP has succeeded, even if the dial has not returned yet.
func IsConnected(socket syscall.RawConn) bool {
	var peerErr error
	err := socket.Control(func(fd uintptr) { _, peerErr = unix.Getpeername(int(fd)) })
	return err == nil && peerErr == nil
}

// IsReadable reports whether a read of the socket would return data. TCPEvidence.Unread does not show that: it includes data
// that waits for a lost segment, which a dead server never sends again.
func IsReadable(nc net.Conn) bool { return readableBytes(nc) != 0 }

// readableBytes returns 0 if the socket is closed.
func readableBytes(nc net.Conn) (n int) {
	_ = control(nc, func(fd int) (err error) {
		n, err = unix.IoctlGetInt(fd, unix.SIOCINQ)
		return err
	})
	return n
}

// HasDataBeforeFIN reports whether a half-closed socket has data that the peer has not acknowledged. If the peer's FIN
// has arrived, the peer has then closed without that data.
func HasDataBeforeFIN(nc net.Conn) bool {
	var n int
	err := control(nc, func(fd int) (err error) {
		n, err = unix.IoctlGetInt(fd, unix.SIOCOUTQ)
		return err
	})
	return err == nil && n > 1 // our FIN counts as one byte, and a peer with TLS does not wait for it
}
