package conformance

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/broker/websocket"
	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
	"vigil/internal/testkit/pki"
)

// refusalGate is a log that blocks the read loop of a connection that publishes without permission.
type refusalGate struct{ reached, opened chan struct{} }

func (g refusalGate) Write(record []byte) (int, error) {
	if strings.Contains(string(record), "not allowed to publish") {
		close(g.reached)
		<-g.opened
	}
	return len(record), nil
}

// unpolled hides the sockets of a listener, so that a goroutine reads from each client.
type unpolled struct{ net.Listener }

func (l unpolled) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return struct{ net.Conn }{conn}, nil
}

// hasResponders sends a request to a subject. c must subscribe to "reply".
func (c *rawClient) hasResponders(subject string) bool {
	c.write("PUB " + subject + " reply 0\r\n\r\nPING\r\n")
	return !strings.Contains(c.linesUntil(c.t, "PONG"), "503")
}

// A subscriber publishes a last message and leaves. A write to it fails before the broker has read that message.
func TestInputIsReadAfterAFailedWrite(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux keeps unread data after a reset")
	}
	authority := pki.New(t)
	for name, way := range map[string]struct{ isUnpolled, isEncrypted, isWebSocket, isLeaf bool }{
		"TCP":                  {},
		"TLS":                  {isEncrypted: true},
		"TCP without a poller": {isUnpolled: true},
		"TLS without a poller": {isUnpolled: true, isEncrypted: true},
		"WebSocket":            {isWebSocket: true},
		"WebSocket with TLS":   {isWebSocket: true, isEncrypted: true},
		"leaf node":            {isLeaf: true},
		"leaf node with TLS":   {isLeaf: true, isEncrypted: true},
	} {
		t.Run(name, func(t *testing.T) {
			gate := refusalGate{make(chan struct{}), make(chan struct{})}
			openGate := sync.OnceFunc(func() { close(gate.opened) })
			defer openGate()
			users := []broker.User{{Name: "a", Proof: broker.Password("a"),
				Permissions: &broker.Permissions{Publish: broker.Subjects{Deny: []string{"denied"}}}}}
			cfg := broker.Config{Port: broker.RandomPort, Users: users, Logger: slog.New(slog.NewTextHandler(gate, nil))}
			var serverTLS *tls.Config
			if way.isEncrypted {
				serverTLS = authority.Server("localhost")
				cfg.TLS = &broker.TLS{Config: serverTLS, AllowPlain: true, Timeout: patience}
			}
			var listener net.Listener
			var err error
			switch {
			case way.isLeaf:
				cfg.LeafPort = &broker.LeafPort{Port: broker.RandomPort, Users: users, AuthTimeout: patience, DetectionTime: patience}
				if way.isEncrypted {
					cfg.LeafPort.TLS = &broker.TLS{Config: serverTLS, Timeout: patience}
				}
			case way.isWebSocket:
				listener, err = websocket.Listen(websocket.Config{TLS: serverTLS, HandshakeTimeout: patience})
				cfg.Listeners = []net.Listener{listener}
			case way.isUnpolled:
				listener, err = net.Listen("tcp", "127.0.0.1:0")
				cfg.Listeners = []net.Listener{unpolled{listener}}
			}
			testenv.Must(t, err)
			b := start(t, withLongLogins(cfg))
			address := b.Addr()
			if way.isLeaf {
				address = b.LeafAddr()
			} else if listener != nil {
				address = listener.Addr()
			}

			const login = `{"verbose":false,"headers":true,"no_responders":true,"user":"a","pass":"a"}`
			pipe, err := b.InProcessConn() // needs no worker of the poller
			testenv.Must(t, err)
			defer pipe.Close()
			reader := newRaw(t, pipe)
			reader.linesUntil(t, "INFO")
			reader.write("CONNECT " + login + "\r\nSUB last 1\r\nSUB reply 2\r\n")
			reader.flush()

			socket := dialRaw(t, address.String())
			conn := socket.Conn.Conn
			tcp := conn.(*net.TCPConn)
			if !way.isWebSocket {
				socket.linesUntil(t, "INFO")
			}
			if way.isEncrypted {
				conn = tls.Client(conn, &tls.Config{RootCAs: authority.Pool(), ServerName: "localhost"})
			}
			if way.isWebSocket {
				conn, err = websocket.Upgrade(conn, &url.URL{Scheme: "ws", Host: address.String()})
				testenv.Must(t, err)
			}
			sub, pub := "SUB prices group 1", "PUB"
			if way.isLeaf {
				sub, pub = "LS+ prices group 1", "LMSG"
			}
			leaver := newRaw(t, conn)
			leaver.write("CONNECT " + login + "\r\n")
			if way.isLeaf {
				leaver.linesUntil(t, "INFO")
			}
			leaver.write(sub + "\r\nPING\r\n")
			leaver.linesUntil(t, "PONG")

			leaver.write(pub + " denied 0\r\n\r\n")
			testenv.Await(t, "the blocked read loop", gate.reached)
			leaver.write(pub + " last 0\r\n\r\n")
			testenv.Must(t, errors.Join(tcp.SetLinger(0), tcp.Close()))
			testenv.Eventually(t, "a failed write", func() bool { return !reader.hasResponders("prices") })
			openGate()
			reader.expect("the last message", "MSG last 1 0")
		})
	}
}

// brokenOutput is a listener whose first connection can fail its writes, while its input stays open.
type brokenOutput struct {
	net.Listener
	hasAccepted bool
	isBroken    atomic.Bool
}

func (l *brokenOutput) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil && !l.hasAccepted {
		conn, l.hasAccepted = brokenOutputConn{conn, &l.isBroken}, true
	}
	return conn, err
}

type brokenOutputConn struct {
	net.Conn
	isBroken *atomic.Bool
}

func (c brokenOutputConn) Write(p []byte) (int, error) {
	if c.isBroken.Load() {
		return 0, errors.New("broken output")
	}
	return c.Conn.Write(p)
}

// After a failed write, a client takes no share of its queue group. It is closed even if it continues to send.
func TestFailedWriteEndsAnOpenInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		inner, err := n.Listen(memAddress)
		testenv.Must(t, err)
		l := &brokenOutput{Listener: inner}
		b, err := broker.Start(broker.Config{Listener: l})
		testenv.Must(t, err)
		defer func() { testenv.Must(t, b.Shutdown(context.Background())) }()
		broken, healthy := dialMem(t, n), dialMem(t, n)
		for _, c := range []*rawClient{broken, healthy} {
			defer c.Conn.Close()
			c.ready(quiet)
			c.write("SUB jobs workers 1\r\n")
			c.flush()
		}
		l.isBroken.Store(true)
		for i := range 60 {
			broken.write("PING\r\n")
			time.Sleep(100 * time.Millisecond)
			healthy.write("PUB jobs 0\r\n\r\n")
			healthy.expect(fmt.Sprint("job ", i), "MSG jobs 1 0")
			healthy.expect("its payload", "")
		}
		if got := b.NumClients(); got != 1 {
			t.Errorf("%d clients, want only the healthy one", got)
		}
	})
}

// A push consumer must not count such a client as its subscriber. It would repeat its message until the client is closed.
func TestFailedWriteUnbindsAPushConsumer(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	l := &brokenOutput{Listener: inner}
	streams := jetstream.New(jetstream.Config{Dir: t.TempDir()})
	start(t, broker.Config{Listener: l, HandshakeTimeout: patience, Participants: []broker.Participant{streams}})
	broken := dialRaw(t, l.Addr().String())
	broken.linesUntil(t, "INFO")
	broken.ready(quiet)
	broken.write("SUB push 1\r\n")
	broken.flush()
	nc := dialURL(t, l.Addr().String())
	js, err := nc.JetStream(nats.MaxWait(patience))
	testenv.Must(t, err)
	_, err = js.AddStream(&nats.StreamConfig{Name: "S", Storage: nats.MemoryStorage})
	testenv.Must(t, err)
	_, err = js.AddConsumer("S", &nats.ConsumerConfig{Durable: "C", DeliverSubject: "push", AckPolicy: nats.AckExplicitPolicy})
	testenv.Must(t, err)

	l.isBroken.Store(true)
	broken.write("PING\r\n")
	testenv.Eventually(t, "a failed write", func() bool {
		_, err := nc.Request("push", nil, 10*time.Millisecond)
		return errors.Is(err, nats.ErrNoResponders)
	})
	_, err = js.Publish("S", nil)
	testenv.Must(t, err)
	info, err := js.ConsumerInfo("S", "C")
	testenv.Must(t, err)
	if info.PushBound || info.Delivered.Consumer > 0 {
		t.Errorf("bound %t after %d deliveries, want no subscriber and no delivery", info.PushBound, info.Delivered.Consumer)
	}
}
