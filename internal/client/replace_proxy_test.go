package client

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/failover"
	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
)

// socketInMemory looks like a socket of a kernel without TCP_INFO.
type socketInMemory struct {
	*memnet.Conn
	resets *atomic.Int32
}

func (s socketInMemory) SetLinger(seconds int) error {
	if seconds == 0 {
		s.resets.Add(1)
	}
	return s.Conn.SetLinger(seconds)
}

func (socketInMemory) SyscallConn() (syscall.RawConn, error) { return nil, errors.ErrUnsupported }

func (s socketInMemory) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(s.Conn.RemoteAddr().String()))
}

// A proxy accepts connections for a dead server, like the kernel of a paused one. Another port in the INFO shows the proxy.
func TestNoPausedWaitBehindProxy(t *testing.T) {
	for name, c := range map[string]struct {
		infoPort int
		wantWait bool
	}{"direct": {4222, true}, "proxy": {5222, false}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				first, second := r.peer, newPeer(t, r.net)
				first.addr, first.info.Port = "127.0.0.1:4222", c.infoPort
				second.addr, second.info.ServerID = "127.0.0.1:4223", "second"
				first.start()
				var resets atomic.Int32
				cfg := r.config(Config{})
				cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
					nc, err := r.net.DialContext(ctx, network, address)
					if err != nil {
						return nil, err
					}
					return socketInMemory{nc.(*memnet.Conn), &resets}, nil
				}
				r.client = testenv.MustGet[*Client](t)(Connect(t.Context(), first.addr+","+second.addr, cfg))
				second.start()
				defer second.stop()
				defer r.end()

				r.net.Freeze(first.addr)
				time.Sleep(time.Minute)
				r.net.Thaw(first.addr)
				e := r.last(connection.EventResumed)
				took := e.At.Sub(e.Loss.At)
				hasWaited := took >= failover.DefaultPausedWait
				if hasWaited != c.wantWait || e.Server != "nats://"+second.addr {
					t.Errorf("%v after the loss: %v", took, e)
				}
				if c.wantWait && resets.Load() > 0 {
					t.Error("the paused server has got a reset, which discards its unread messages")
				}
			})
		})
	}
}
