package guard_test

import (
	"net"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
)

// shortFlusherTimeout ends before the guard's next PING, whose wait for nats.go's lock would stop
// virtual time.
const shortFlusherTimeout = time.Millisecond

// fullOnce is a dialer. After isFull is set, one write times out before its first byte. A real
// socket does that only if the previous write has filled it exactly.
type fullOnce struct {
	next   nats.CustomDialer
	isFull atomic.Bool
}

func (d *fullOnce) Dial(network, address string) (net.Conn, error) {
	c, err := d.next.Dial(network, address)
	return fullOnceConn{c, &d.isFull}, err
}

type fullOnceConn struct {
	net.Conn
	isFull *atomic.Bool
}

func (c fullOnceConn) Write(b []byte) (int, error) {
	wasFull := c.isFull.Swap(false)
	if wasFull {
		time.Sleep(shortFlusherTimeout)
		return 0, os.ErrDeadlineExceeded
	}
	return c.Conn.Write(b)
}

// nats.go ignores the error of a PING's write. Each later PONG would then answer the PING before
// its own, and Flush would wait for the guard's next one.
func TestFlushAfterTheGuardsPingTimedOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := new(memoryNetwork)
		s := network.start(t)
		dialer := &fullOnce{next: network}
		nc, r := connect(t, s.URL(), nats.SetCustomDialer(dialer), nats.FlusherTimeout(shortFlusherTimeout))
		time.Sleep(10 * time.Second) // nats.go has answered the server's first PING
		dialer.isFull.Store(true)
		time.Sleep(10 * time.Second)
		if dialer.isFull.Load() {
			t.Fatal("the guard has sent no PING")
		}
		for range 3 {
			if err := nc.FlushTimeout(time.Millisecond); err != nil {
				t.Fatalf("%v\n%v", err, r)
			}
		}
		if r.count(connection.EventLost) > 0 {
			t.Errorf("the guard's PING has ended the connection:\n%v", r)
		}
	})
}
