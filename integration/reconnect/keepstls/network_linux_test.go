//go:build slow

package keepstls_test

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

const login = "app:secret@"

// network has one or two addresses in front of two nats-servers, of which only one has TLS.
type network struct {
	urls   []string
	secure *server.Server

	isOff, sawPlainText        atomic.Bool
	endedAtFirst, endedAtPlain atomic.Int64 // connections
}

func newNetwork(t *testing.T, certificate *tls.Config, schemes []string, forLeaves bool) *network {
	start := func(certificate *tls.Config) (s *server.Server, address string) {
		patience := testenv.Patience.Seconds()
		o := server.Options{
			Port: testenv.Port(t), Username: "app", Password: "secret", TLSConfig: certificate, TLSTimeout: patience,
			LeafNode:  server.LeafNodeOpts{Host: "127.0.0.1", Port: testenv.Port(t), NoAdvertise: true, TLSConfig: certificate, TLSTimeout: patience},
			Websocket: server.WebsocketOpts{Host: "127.0.0.1", Port: testenv.Port(t), NoTLS: certificate == nil, TLSConfig: certificate},
		}
		// The guard opens a second line only in a cluster.
		o.Cluster = server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: testenv.Port(t), NoAdvertise: true}
		port := o.Port
		if schemes[0] == "wss" {
			port = o.Websocket.Port
		} else if forLeaves {
			port = o.LeafNode.Port
		}
		return natsserver.Start(t, o), fmt.Sprint("127.0.0.1:", port)
	}
	secure, secureAddress := start(certificate)
	_, plainAddress := start(nil)
	n := &network{secure: secure}
	for i, scheme := range schemes {
		address := serve(t, func(conn net.Conn) {
			switch {
			case i == 0 && !n.isOff.Load():
				forward(conn, secureAddress, new(atomic.Bool))
				n.endedAtFirst.Add(1)
			case i == len(schemes)-1:
				forward(conn, plainAddress, &n.sawPlainText)
				n.endedAtPlain.Add(1)
			}
		})
		n.urls = append(n.urls, scheme+"://"+login+address)
	}
	return n
}

func (n *network) hasLogin() bool {
	clients, err := n.secure.Connz(&server.ConnzOptions{User: "app"})
	return err == nil && len(clients.Conns) > 0 || n.secure.NumLeafNodes() > 0
}

func (n *network) turnTLSOff() {
	n.isOff.Store(true)
	natsserver.Stop(n.secure)
	n.endedAtPlain.Store(0)
}

// serve calls handle for each connection to a new address, until the test ends.
func serve(t *testing.T, handle func(net.Conn)) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			running.Go(func() {
				defer conn.Close()
				handle(conn)
			})
		}
	})
	return listener.Addr().String()
}

// forward connects a program with a server, and records if its first byte does not begin a TLS handshake.
func forward(program net.Conn, target string, sawPlainText *atomic.Bool) {
	const tlsHandshake = 0x16
	far, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	var answers sync.WaitGroup
	defer answers.Wait()
	defer far.Close()
	answers.Go(func() {
		defer program.Close()
		_, _ = io.Copy(program, far)
	})
	in := bufio.NewReader(program)
	if first, err := in.Peek(1); err == nil && first[0] != tlsHandshake {
		sawPlainText.Store(true)
	}
	_, _ = io.Copy(far, in)
}
