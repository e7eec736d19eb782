//go:build slow

package resumed_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
)

// The machine changes its network, and the system refuses to list its addresses.
func TestRefusedListOfAddressesIsReported(t *testing.T) {
	forEachDriver(t, func(t *testing.T, start startFunc) {
		b := natstest.Start(t)
		var local atomic.Pointer[net.TCPAddr]
		local.Store(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)})
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := b.Dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return connFrom{nc, local.Load()}, nil
		}
		var events eventlog.Log
		start(t, dial, &events)
		old := b.AwaitConnect(t)
		time.Sleep(5 * time.Second) // for the PONG that confirms the subscription

		refuseDescriptors(t)
		local.Store(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 2)})
		old.BlackHole(t, brokertest.Both)

		if e := events.Next(t, connection.EventResumed); !errors.Is(e.AddressErr, syscall.EMFILE) {
			t.Errorf("AddressErr is %v: %v", e.AddressErr, e)
		}
	})
}

// connFrom is a connection in memory with a local IP address.
type connFrom struct {
	net.Conn
	local *net.TCPAddr
}

func (c connFrom) LocalAddr() net.Addr { return c.local }

// refuseDescriptors keeps this process from opening a descriptor until the test ends. Linux needs one to list the addresses.
func refuseDescriptors(t *testing.T) {
	var limit syscall.Rlimit
	testenv.Must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	testenv.Must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}))
	t.Cleanup(func() { testenv.Must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)) })
}
