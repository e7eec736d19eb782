package takeback

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"vigil/internal/failover/liveness"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// The first reset is lost in the cut. The server learns of the end although it sends nothing.
func TestResetArrivesAfterTheCut(t *testing.T) {
	t.Parallel()
	l := newLink(t, true)
	l.checkResetArrives(l.resetInCut(), func() {})
}

// Linux gives one port to several connections if their peers differ. A socket cannot be bound to such a port.
func TestResetArrivesFromASharedPort(t *testing.T) {
	t.Parallel()
	l := newLink(t, true)
	l.sharePort()
	l.checkResetArrives(l.resetInCut(), func() {})
}

func TestResetWaitsForItsPort(t *testing.T) {
	t.Parallel()
	l := newLink(t, true)
	repeat := l.resetInCut()
	listener, err := net.Listen("tcp", l.client.LocalAddr().String())
	if errors.Is(err, unix.EADDRINUSE) {
		t.Skip("another socket has the port, so the test cannot take it")
	}
	testenv.Must(t, err)
	l.checkResetArrives(repeat, func() { listener.Close() })
}

// resetInCut resets the connection while the server receives nothing.
func (l *link) resetInCut() (repeat func(context.Context)) {
	testenv.Must(l.t, l.server.SetKeepAlive(false))
	l.setCut(l.server, true)
	l.write(wire.AppendPub(nil, "s", "", nil))
	l.Stop()
	return liveness.Reset(l.client)
}

// checkResetArrives ends the cut while repeat runs, and then calls afterCut.
func (l *link) checkResetArrives(repeat func(context.Context), afterCut func()) {
	const cutLength = 300 * time.Millisecond
	time.AfterFunc(cutLength, func() {
		l.setCut(l.server, false)
		afterCut()
	})
	repeat(l.t.Context())
	testenv.Must(l.t, l.server.SetReadDeadline(time.Now().Add(testenv.Patience)))
	if _, err := l.server.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
		l.t.Errorf("the server has read with the error %v, want a reset", err)
	}
}

// sharePort connects to another peer from the client's port, until the test ends.
func (l *link) sharePort() {
	peer := testenv.MustGet[net.Listener](l.t)(net.Listen("tcp", "127.0.0.1:0"))
	l.t.Cleanup(func() { peer.Close() })
	port := l.client.LocalAddr().(*net.TCPAddr).Port
	dialer := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		_ = raw.Control(func(fd uintptr) {
			err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_LOCAL_PORT_RANGE, port<<16|port)
		})
		return err
	}}
	other, err := dialer.Dial("tcp", peer.Addr().String())
	if errors.Is(err, unix.ENOPROTOOPT) {
		l.t.Skip("UNSUPPORTED: the kernel has no IP_LOCAL_PORT_RANGE")
	}
	testenv.Must(l.t, err)
	l.t.Cleanup(func() { other.Close() })
}
