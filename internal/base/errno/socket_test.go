package errno

import (
	"errors"
	"fmt"
	"io"
	"net"
	"testing"

	"vigil/internal/testenv"
)

// The errors come from real sockets of this system.
func TestRealSockets(t *testing.T) {
	l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", testenv.Port(t)))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := net.Listen("tcp", l.Addr().String()); !IsInUse(err) || IsRefused(err) {
		t.Errorf("a second listener at an address: %v", err)
	}
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	peer, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(peer.(*net.TCPConn).SetLinger(0), peer.Close(), l.Close()); err != nil {
		t.Fatal(err)
	}
	t.Run("reset", func(t *testing.T) { // a subtest, so that .ci/wine-faults can name it
		if _, err := conn.Read(make([]byte, 1)); !IsReset(err) || IsRefused(err) || IsUnreachable(err) {
			t.Errorf("a reset connection: %v", err)
		}
	})
	if _, err := net.Dial("tcp", l.Addr().String()); !IsRefused(err) || IsReset(err) {
		t.Errorf("no program listens: %v", err)
	}
	if IsReset(io.EOF) || IsReset(nil) {
		t.Error("an orderly end is treated as a reset")
	}
}
