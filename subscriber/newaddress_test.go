package subscriber_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv/eventlog"
	"vigil/subscriber"
)

// connFrom is a connection in memory that shows another local address.
type connFrom struct {
	net.Conn
	ip net.IP
}

func (c connFrom) LocalAddr() net.Addr { return &net.TCPAddr{IP: c.ip} }

func TestReconnectAfterAChangeOfNetwork(t *testing.T) {
	if _, err := net.InterfaceAddrs(); err != nil {
		t.Skipf("the system does not list its addresses: %v", err)
	}
	gone, present := net.IPv4(203, 0, 113, 254), net.IPv4(127, 0, 0, 1)
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		var first net.Conn
		var isBack atomic.Bool
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if first != nil && !isBack.Load() {
				return nil, net.ErrClosed
			}
			c, err := p.dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			if first == nil {
				first = c
				return connFrom{c, gone}, nil
			}
			return connFrom{c, present}, nil
		}
		var events eventlog.Log
		connectReplay(t, p.url, subscriber.Config{Dial: dial, OnEvent: events.Add})
		p.network.Cut(first.LocalAddr().String())
		time.Sleep(20 * time.Second)
		isBack.Store(true)
		began := time.Now()
		events.Next(t, subscriber.EventResumed)
		if took := time.Since(began); took < 3*time.Second || took > 6*time.Second {
			t.Errorf("resumed after %v, want 3 s after the next attempt", took)
		}
	})
}
