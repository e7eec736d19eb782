package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/testenv"
)

// sshChannel behaves like a channel of an SSH connection. It has no deadlines, and its Close only sends a message. That waits
// for a Write in progress. A Read ends when the peer answers the message.
type sshChannel struct {
	net.Conn
	writing chan struct{} // has a token during a write
}

var errNoDeadline = errors.New("deadline not supported")

func (sshChannel) SetDeadline(time.Time) error      { return errNoDeadline }
func (sshChannel) SetReadDeadline(time.Time) error  { return errNoDeadline }
func (sshChannel) SetWriteDeadline(time.Time) error { return errNoDeadline }

func (c sshChannel) Write(b []byte) (int, error) {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	return c.Conn.Write(b)
}

func (c sshChannel) Close() error {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	return c.Conn.(interface{ CloseWrite() error }).CloseWrite()
}

// inDeadTunnel runs a test after the client has lost a server that it reaches through a tunnel. Its reader and its writer
// both wait for that tunnel. The test must close the client.
func inDeadTunnel(t *testing.T, test func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.peer.start()
		defer r.peer.stop()
		cfg := r.config(Config{AwayBuffer: 1 << 20})
		cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := r.net.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			context.AfterFunc(t.Context(), func() { nc.Close() })
			return sshChannel{nc, make(chan struct{}, 1)}, nil
		}
		r.client = testenv.MustGet[*Client](t)(Connect(t.Context(), address, cfg))

		r.net.Vanish(address)
		r.publish(strings.Repeat("x", 200<<10))
		time.Sleep(4 * time.Second)
		r.last(connection.EventLost)
		test(r)
	})
}

func TestCloseInADeadTunnel(t *testing.T) {
	inDeadTunnel(t, func(r *rig) {
		closed := make(chan error, 1)
		go func() { closed <- r.client.Close() }()
		select {
		case err := <-closed:
			if _, ok := errors.AsType[*connection.UnsentError](err); !ok {
				r.t.Errorf("Close has returned %v, although a message is unconfirmed", err)
			}
		case <-time.After(10 * time.Second):
			r.t.Error("Close has not returned")
		}
	})
}

func TestReconnectAfterADeadTunnel(t *testing.T) {
	inDeadTunnel(t, func(r *rig) {
		defer r.client.Close()
		first := r.peer.conn(0)
		r.net.Cut(first.nc.RemoteAddr().String()) // no reset reaches the old channel
		r.peer.info.ServerID = "restarted"
		r.peer.start()
		time.Sleep(3 * time.Second)
		r.last(connection.EventResumed)
		r.publish("after")
		r.flush()
		got, err := r.peer.lately()
		if err != nil || len(got) == 0 || got[len(got)-1] != "after" {
			r.t.Errorf("the new connection has brought %d messages, and the error %v", len(got), err)
		}
	})
}
