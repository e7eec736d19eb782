//go:build !386

package failover

import (
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

func TestTCPInfoLayout(t *testing.T) {
	var own tcpInfo
	var all unix.TCPInfo
	got := [...]uintptr{unsafe.Offsetof(own.bytesAcked), unsafe.Offsetof(own.segmentsIn), unsafe.Offsetof(own.notSent), unsafe.Offsetof(own.sendWindow)}
	want := [...]uintptr{unsafe.Offsetof(all.Bytes_acked), unsafe.Offsetof(all.Segs_in), unsafe.Offsetof(all.Notsent_bytes), unsafe.Offsetof(all.Snd_wnd)}
	if got != want {
		t.Errorf("the offsets are %v, want %v", got, want)
	}
}

// A router answers each packet for a dead peer with "unreachable". Linux then repeats the segment without a backoff.
func TestRepeatsWithoutBackoffAreUnanswered(t *testing.T) {
	for repeats, want := range map[uint8]bool{0: false, 5: true} {
		info := tcpInfo{sendWindow: 65535}
		info.Unacked, info.Retransmits, info.Last_ack_recv = 1, repeats, 1500
		if tcp := info.describe(true); tcp.IsUnanswered() != want {
			t.Errorf("after %d repeats: IsUnanswered is %t for %+v", repeats, !want, tcp)
		}
	}
}
