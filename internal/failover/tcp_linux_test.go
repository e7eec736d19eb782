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
