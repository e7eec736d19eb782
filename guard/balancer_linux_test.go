package guard_test

import (
	"crypto/tls"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// A load balancer ends TLS, and closes the connection of a dead server. The program has nats.go's defaults, and a real socket.
func TestBalancerCloseIsNoRecovery(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	secure := ca.Server("127.0.0.1")
	s := startServer(t, server.Options{TLSConfig: secure, AllowNonTLS: true})
	back := testenv.MustGet[net.Conn](t)(s.InProcessConn())
	listener := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	var relay sync.WaitGroup
	defer relay.Wait()
	defer back.Close()
	defer listener.Close()

	var isDead, isClosing atomic.Bool
	fronts := make(chan net.Conn, 1)
	relay.Go(func() {
		socket, err := listener.Accept()
		listener.Close() // no other server answers
		if err != nil {
			return
		}
		front := tls.Server(slowSocket{socket, &isClosing}, secure)
		fronts <- front
		relay.Go(func() { _, _ = io.Copy(unlessDead{back, &isDead}, front) })
		_, _ = io.Copy(unlessDead{front, &isDead}, back)
	})
	nc, r := connectQuick(t, "tls://"+listener.Addr().String(), nats.Secure(ca.Client()), nats.TLSHandshakeFirst())
	front := <-fronts
	defer front.Close()
	reconnecting := nc.StatusChanged(nats.RECONNECTING)

	isDead.Store(true)
	lost := r.awaitNow(connection.EventLost)
	if lost.Loss.Cause != connection.CauseFrozen {
		t.Skipf("this kernel does not show that the load balancer is alive: %v", lost)
	}
	isClosing.Store(true)
	front.Close()
	testenv.Await(t, "the end of nats.go's connection", reconnecting)
	nc.Close()
	r.await(connection.EventClosed, 1)
	for _, e := range r.All(connection.EventResumed) {
		if e.At.After(lost.At) {
			t.Errorf("the server is dead: %v", e.Event)
		}
	}
}

// unlessDead discards its data while isDead is set.
type unlessDead struct {
	to     io.Writer
	isDead *atomic.Bool
}

func (w unlessDead) Write(b []byte) (int, error) {
	if w.isDead.Load() {
		return len(b), nil
	}
	return w.to.Write(b)
}
