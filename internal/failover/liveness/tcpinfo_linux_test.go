package liveness

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"vigil/internal/testenv"
)

// The program has read 100 bytes and written 200.
func TestIsPossible(t *testing.T) {
	const read, written = 100, 200
	healthy := unix.TCPInfo{State: unix.BPF_TCP_ESTABLISHED, Snd_mss: 1448, Rtt: 300, Segs_in: 5, Segs_out: 6,
		Data_segs_in: 2, Bytes_received: read, Bytes_acked: written + 1}
	for _, tc := range []struct {
		name   string
		change func(i *unix.TCPInfo)
		want   bool
	}{
		{"healthy", func(*unix.TCPInfo) {}, true},
		{"more has come than was read", func(i *unix.TCPInfo) { i.Bytes_received = 5000 }, true},
		{"written, and not acknowledged", func(i *unix.TCPInfo) { i.Bytes_acked, i.Unacked = 1, 1 }, true},
		{"written, and not sent", func(i *unix.TCPInfo) { i.Bytes_acked, i.Notsent_bytes = 1, written }, true},
		{"reset: the write queue is empty", func(i *unix.TCPInfo) { i.State, i.Bytes_acked = 7, 1 }, true},
		{"all zeros, as in gVisor", func(i *unix.TCPInfo) { *i = unix.TCPInfo{} }, false},
		{"some fields, as in newer gVisor", func(i *unix.TCPInfo) {
			*i = unix.TCPInfo{State: unix.BPF_TCP_ESTABLISHED, Rto: 200_000, Rtt: 300, Rttvar: 100, Snd_cwnd: 10, Snd_ssthresh: 1 << 30, Snd_mss: 1448}
		}, false},
		{"Linux before 4.6", func(i *unix.TCPInfo) { i.Data_segs_in = 0 }, false},
		{"what was read is missing", func(i *unix.TCPInfo) { i.Bytes_received = read - 1 }, false},
		{"what was written is missing", func(i *unix.TCPInfo) { i.Bytes_acked = written - 1 }, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			info := healthy
			if tc.change(&info); isPossible(&info, read, written) != tc.want {
				t.Errorf("%+v: want %v", info, tc.want)
			}
		})
	}
}

// filterPackets makes a socket drop the packets that have at least size bytes.
func filterPackets(t *testing.T, nc net.Conn, size uint32) {
	t.Helper()
	program := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_LEN},
		{Code: unix.BPF_JMP | unix.BPF_JGE | unix.BPF_K, K: size, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
		{Code: unix.BPF_RET | unix.BPF_K, K: size}, // the number of bytes to accept
	}
	filter := unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	testenv.NeedPrivilege(t, control(nc, func(fd int) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &filter)
	}))
}

// largeSegment is the size of the segment that sendWithGap loses.
const largeSegment = 1000

// sendWithGap returns both ends of a connection. The server drops the first segment, and gets the second.
func sendWithGap(t *testing.T) (nc, server net.Conn) {
	t.Helper()
	l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	for range 100 {
		nc := testenv.MustGet[net.Conn](t)(net.Dial("tcp", l.Addr().String()))
		t.Cleanup(func() { nc.Close() })
		server := testenv.MustGet[net.Conn](t)(l.Accept())
		t.Cleanup(func() { server.Close() })
		filterPackets(t, server, largeSegment)
		for _, size := range []int{largeSegment, 1} {
			_, err := nc.Write(make([]byte, size))
			testenv.Must(t, err)
		}
		tcp := NewSocket(nc, Suspended).TCP()
		if !tcp.Known {
			t.Skip("this kernel has no TCP_INFO")
		}
		// After a long pause between the writes, TCP only repeats the first segment, and holds the second back.
		if tcp.Resent == 0 || tcp.Delivered > 1 { // the SYN counts as delivered
			return nc, server
		}
	}
	t.Fatal("TCP holds the second segment back on each connection")
	return nil, nil
}

// The kernel reports a gap until the lost segment has arrived.
func TestKernelReportsAGap(t *testing.T) {
	nc, server := sendWithGap(t)
	hasGap := func() bool {
		_, buffer := NewSocket(nc, Suspended).tcpInfo()
		return buffer.HasGap
	}
	testenv.Eventually(t, "a gap", hasGap)
	filterPackets(t, server, 2*largeSegment)
	testenv.Eventually(t, "the repair", func() bool { return !hasGap() })
}
