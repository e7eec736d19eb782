// Package cable forwards TCP connections for tests that need real sockets, such as those of routes and leaf nodes. It
// does not know the protocol, and its delays take real time.
package cable

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// Cable is a listener whose connections lead to other addresses. Its fields may be changed at any time.
type Cable struct {
	net.Listener
	IsSilent atomic.Bool  // it drops all data
	Delay    atomic.Int64 // of each piece of data, as a time.Duration
	// RateUp and RateDown are the bytes a second to a target and from it, for each connection. 0 is no limit.
	RateUp, RateDown atomic.Int64

	running sync.WaitGroup // Cut ends these goroutines, and waits for them
}

// To returns a cable that connects to the targets in turn, like a load balancer. The end of the test cuts it.
func To(t testing.TB, targets ...string) *Cable {
	return At(t, fmt.Sprint("127.0.0.1:", testenv.Port(t)), targets...)
}

// At is like To, but the cable listens at address.
func At(t testing.TB, address string, targets ...string) *Cable {
	listener, err := net.Listen("tcp", address)
	testenv.Must(t, err)
	c := &Cable{Listener: listener}
	t.Cleanup(c.Cut)
	c.running.Go(func() {
		for i := 0; ; i++ {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			defer near.Close()
			_ = near.(*net.TCPConn).SetReadBuffer(64 << 10) // a larger one would first accept megabytes
			c.running.Go(func() { c.connect(t, near, targets[i%len(targets)]) })
		}
	})
	return c
}

// Cut closes the connections, and refuses new ones.
func (c *Cable) Cut() {
	c.Close()
	c.running.Wait()
}

func (c *Cable) connect(t testing.TB, near net.Conn, target string) {
	far, err := new(net.Dialer).DialContext(t.Context(), "tcp", target)
	if err != nil {
		near.Close()
		return
	}
	c.running.Go(func() { c.pass(far, near, &c.RateDown) })
	c.pass(near, far, &c.RateUp)
}

func (c *Cable) pass(from, to net.Conn, rate *atomic.Int64) {
	defer to.Close()
	for data := make([]byte, 4096); ; {
		n, err := from.Read(data)
		if err != nil {
			return
		}
		delay := time.Duration(c.Delay.Load())
		if rate := rate.Load(); rate > 0 {
			delay += time.Duration(n) * time.Second / time.Duration(rate)
		}
		time.Sleep(delay)
		if !c.IsSilent.Load() {
			_, _ = to.Write(data[:n]) // the other direction gets the error, too
		}
	}
}
