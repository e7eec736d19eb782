package liveness

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/testenv"
)

// An error of this machine, such as a local address that is gone, does not end the resets. Only the server's answer does.
func TestOnlyAnAnswerEndsTheResets(t *testing.T) {
	open := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer open.Close()
	closed := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: testenv.Port(t)}
	present := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	gone := &net.TCPAddr{IP: net.IPv4(203, 0, 113, 77)} // reserved for documentation
	if l, err := net.ListenTCP("tcp", gone); err == nil {
		l.Close()
		t.Skip("UNSUPPORTED: this machine binds sockets to addresses that it does not have")
	}
	for _, tc := range []struct {
		name          string
		local, remote net.Addr
		continues     bool
	}{
		{"accepted", present, open.Addr(), false},
		{"refused", present, closed, false},
		{"the local address is gone", gone, open.Addr(), true},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			repeatReset(t.Context(), tc.local, tc.remote)
			took := time.Since(began)
			// A socket's deadline runs in real time, so a busy machine may need several dials for the answer.
			if hasContinued := took >= maxResetTime; hasContinued != tc.continues {
				t.Errorf("%s: the resets ended after %v", tc.name, took)
			}
		})
	}
}
