package liveness

import (
	"net"
	"syscall"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover"
	"vigil/internal/testenv"
)

// dialPaused connects to a listener that never calls Accept.
func dialPaused(t *testing.T) (*net.TCPConn, net.Listener) {
	l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { l.Close() })
	nc := testenv.MustGet[net.Conn](t)(net.Dial("tcp", l.Addr().String()))
	t.Cleanup(func() { nc.Close() })
	return nc.(*net.TCPConn), l
}

func TestDialForClose(t *testing.T) {
	check := func(name string, nc net.Conn, state Closing, want failover.DialResult) {
		a := NewSocket(nc, Suspended)
		a.noTCP.Store(true)
		state.Dial = a.DialForClose(state)
		if state.Dial != want || state.LooksPaused(time.Now()) != (want == failover.Accepted) {
			t.Errorf("%s: %+v, want the result %d", name, state, want)
		}
	}
	nc, l := dialPaused(t)
	late := Closing{Asked: time.Now().Add(-time.Hour), RTT: testenv.Patience}
	check("late", nc, late, failover.Accepted)
	check("stale", nc, Closing{Stale: &connection.Loss{Cause: connection.CauseStale}, RTT: testenv.Patience}, failover.Accepted)
	check("not late", nc, Closing{}, failover.NoResult)
	check("hidden socket", struct{ net.Conn }{nc}, late, failover.NoResult)
	l.Close()
	check("gone", nc, Closing{Asked: late.Asked}, failover.NotAccepted)
}

func TestDialsReplaceKeepAlives(t *testing.T) {
	type socket interface {
		net.Conn
		syscall.Conn
	}
	nc, _ := dialPaused(t)
	closed, _ := dialPaused(t)
	closed.Close()
	for name, nc := range map[string]net.Conn{"no method": struct{ socket }{nc}, "an error": closed} {
		a := &Socket{Conn: nc}
		before := a.NeedsDials()
		a.KeepAlive(&connection.Loss{})
		if after := a.NeedsDials(); before || !after {
			t.Errorf("%s: NeedsDials is %t before KeepAlive, and %t after it", name, before, after)
		}
	}
}
