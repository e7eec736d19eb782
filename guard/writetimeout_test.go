package guard_test

import (
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
	"vigil/internal/testsupport/testenv/pki"
	"vigil/internal/testsupport/testenv/virtualtime"
)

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
		return 0, os.ErrDeadlineExceeded
	}
	return c.Conn.Write(b)
}

// nats.go ignores the error of a PING's write. Each later PONG would then answer the PING before
// its own, and Flush would wait for the guard's next one.
func TestFlushAfterTheGuardsPingTimedOut(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		network := new(memoryNetwork)
		s := network.start(t)
		dialer := &fullOnce{next: network}
		nc, r := connect(t, s.URL(), nats.SetCustomDialer(dialer))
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
	})
}

// The guard cannot see a PING in these writes, so each timeout ends the connection.
func TestHiddenWriteTimesOut(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	secure := natsserver.Start(t, server.Options{
		TLSConfig:  ca.Server("127.0.0.1"),
		TLSTimeout: patience.Seconds(),
	})
	websocket := natsserver.Start(t, server.Options{
		Websocket: server.WebsocketOpts{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoTLS: true},
	})
	for name, tc := range map[string]struct {
		url    string
		option nats.Option
	}{
		"TLS":       {secure.ClientURL(), nats.Secure(ca.Client())},
		"WebSocket": {websocket.PortsInfo(patience).WebSocket[0], nats.Compression(false)},
	} {
		t.Run(name, func(t *testing.T) {
			dialer := &fullOnce{next: new(net.Dialer)}
			nc, r := connectWith(t, tc.url, guard.Config{Heartbeat: never}, tc.option, nats.SetCustomDialer(dialer))
			r.await(connection.EventConnected, 1)
			dialer.isFull.Store(true)
			_ = nc.Flush() // fails, unless another write was first
			lost := r.await(connection.EventLost, 1)
			if lost.Loss.Cause.Stale() {
				t.Errorf("only the heartbeat has ended the connection:\n%v", r)
			}
			r.awaitResumed(lost)
			testenv.Must(t, nc.FlushTimeout(patience))
		})
	}
}
