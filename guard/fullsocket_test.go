package guard_test

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/heartbeat"
	"vigil/internal/testenv"
)

// unbuffered is a dialer for one connection without a send buffer. Between stop and resume, a write
// blocks before its first byte, as in a socket that is exactly full. The server's data still arrives.
type unbuffered struct {
	pipe, socket net.Conn
	copyDone     chan struct{}
	isStopped    atomic.Bool
}

// unbufferedConn has write deadlines only while it is stopped. So a busy machine causes no timeout.
type unbufferedConn struct {
	net.Conn
	isStopped *atomic.Bool
}

func (c unbufferedConn) SetWriteDeadline(t time.Time) error {
	if !c.isStopped.Load() {
		t = time.Time{}
	}
	return c.Conn.SetWriteDeadline(t)
}

func (d *unbuffered) Dial(network, address string) (client net.Conn, err error) {
	d.socket, err = net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	client, d.pipe = net.Pipe()
	go func() { // ends with the server
		defer d.socket.Close()
		defer d.pipe.Close()
		_, _ = io.Copy(d.pipe, d.socket)
	}()
	d.resume()
	return unbufferedConn{client, &d.isStopped}, nil
}

func (d *unbuffered) stop() {
	d.isStopped.Store(true)
	_ = d.pipe.SetReadDeadline(time.Now())
	<-d.copyDone
}

func (d *unbuffered) resume() {
	d.isStopped.Store(false)
	_ = d.pipe.SetReadDeadline(time.Time{})
	d.copyDone = make(chan struct{})
	go func() { // ends with stop, or with the pipe
		defer close(d.copyDone)
		_, _ = io.Copy(d.socket, d.pipe)
	}()
}

// A write holds nats.go's lock. If it outlasted nats.FlusherTimeout, all of the program's calls would wait.
func TestCallsTimeOutAtAFullSocket(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"plain nats.go", "guard"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, server.Options{})
			dialer := new(unbuffered)
			r := newRecord(t)
			options := []nats.Option{
				nats.SetCustomDialer(dialer),
				nats.NoReconnect(),
				nats.PingInterval(time.Hour), // a later PING would hide a lost one
				nats.FlusherTimeout(10 * time.Millisecond),
			}
			if name == "guard" {
				options = append(options, guard.Option(guard.Config{Heartbeat: heartbeat.Within(time.Hour), OnEvent: r.Add}))
			}
			nc := testenv.MustGet[*nats.Conn](t)(natsConnect(s.ClientURL(), options...))
			defer nc.Close()
			defer dialer.pipe.Close() // ends a write that has no limit
			sub := testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync("orders"))
			testenv.Must(t, nc.FlushTimeout(patience))
			if name == "guard" {
				r.await(connection.EventConnected, 1)
			}

			dialer.stop()
			results := make(chan error, 2)
			go func() { // ends with the pipe at the latest
				results <- nc.FlushTimeout(time.Millisecond)
				results <- nc.Publish("orders", make([]byte, 64<<10)) // more than nats.go buffers
			}()
			if err := testenv.Await(t, "the end of Flush", results); !errors.Is(err, nats.ErrTimeout) {
				t.Fatalf("Flush: %v", err)
			}
			if err := testenv.Await(t, "the end of Publish", results); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("Publish: %v", err)
			}

			dialer.resume()
			testenv.Must(t, nc.Publish("orders", []byte("later")))
			m := testenv.MustGet[*nats.Msg](t)(sub.NextMsg(patience))
			if string(m.Data) != "later" {
				t.Errorf("a message of %d bytes has arrived, although its Publish has failed", len(m.Data))
			}
			if name == "guard" { // plain nats.go has lost a PING, and waits for the PONG of the next one
				testenv.Must(t, nc.FlushTimeout(patience))
			}
		})
	}
}
