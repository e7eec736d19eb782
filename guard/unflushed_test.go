package guard

import (
	"errors"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
)

// lateDialer is a program's own dialer. Its connections fail after onFail, which publishes a message.
type lateDialer struct {
	onFail atomic.Pointer[func()]
}

type lateConn struct {
	net.Conn
	dialer *lateDialer
	failed atomic.Bool
}

func (c *lateConn) Write(b []byte) (int, error) {
	if c.failed.Load() {
		return 0, errors.New("the connection has failed")
	}
	return c.Conn.Write(b)
}

func (d *lateDialer) Dial(network, address string) (net.Conn, error) {
	nc, err := net.Dial(network, address)
	return &lateConn{Conn: nc, dialer: d}, err
}

func (c *lateConn) Read(b []byte) (int, error) {
	if f := c.dialer.onFail.Swap(nil); f != nil {
		c.failed.Store(true)
		(*f)()
		return 0, errors.New("the connection fails")
	}
	return c.Conn.Read(b)
}

// A message that nats.go has only buffered when it loses the connection arrives on the next one.
func TestUnflushed(t *testing.T) {
	t.Parallel()
	const timeout = testenv.Patience
	b := natstest.Start(t, natstest.Config{Server: func(o *server.Options) { o.DisableShortFirstPing = true }}) // it could fail a slow login
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	d := &lateDialer{}
	nc, err := nats.Connect(b.URL(), nats.Timeout(timeout), nats.SetCustomDialer(d), nats.MaxReconnects(-1), nats.ReconnectWait(time.Millisecond), Option(Config{}))
	check(err)
	defer nc.Close()
	other, err := nats.Connect(b.URL(), nats.Timeout(timeout))
	check(err)
	defer other.Close()
	sub, err := other.SubscribeSync("orders")
	check(err)
	check(other.FlushTimeout(timeout))
	testenv.Eventually(t, "that the guard follows nats.go", guardOf(nc).client.WillReconnect)
	connected := nc.StatusChanged(nats.CONNECTED)
	for n := range 20 {
		publish := func() { check(nc.Publish("orders", []byte(strconv.Itoa(n)))) }
		d.onFail.Store(&publish)
		_ = nc.FlushTimeout(timeout) // wakes the reader, which then fails
		select {
		case <-connected:
		case <-time.After(timeout):
			t.Fatal("nats.go does not reconnect")
		}
		m, err := sub.NextMsg(timeout)
		if err != nil || string(m.Data) != strconv.Itoa(n) {
			t.Fatalf("got %v, %v, want message %d", m, err, n)
		}
	}
}
