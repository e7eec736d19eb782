package client

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"vigil/heartbeat"
	"vigil/internal/testsupport/testenv"
)

// The kernel queues as little data for a connection from Config.Dial as for the client's own.
func TestOwnDialHasTheSameSendLimit(t *testing.T) {
	t.Parallel()
	peer := newTCPPeer(t, true, nil)
	limit := func(cfg Config) (n int) {
		cfg.Heartbeat, cfg.AttemptTimeout = heartbeat.Relaxed(), testenv.Patience
		cl, err := Connect(t.Context(), peer.url(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		_, c := cl.snapshot()
		option := [2]int{unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT}
		if !c.TCP().Known { // see liveness.LimitSendBuffer
			option = [2]int{unix.SOL_SOCKET, unix.SO_SNDBUF}
		}
		raw, err := c.nc.(*net.TCPConn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		if ctlErr := raw.Control(func(fd uintptr) { n, err = unix.GetsockoptInt(int(fd), option[0], option[1]) }); ctlErr != nil || err != nil {
			t.Fatal(ctlErr, err)
		}
		return n
	}
	if got, want := limit(Config{Dial: new(net.Dialer).DialContext}), limit(Config{}); got != want {
		t.Errorf("the limit is %d bytes, want %d", got, want)
	}
}
