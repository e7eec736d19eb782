package guard_test

import (
	"bufio"
	"context"
	"crypto/sha1"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/failover/liveness"
	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
	"vigil/internal/testkit/pki"
)

// In memory, nothing shows that the gateway's machine is alive. So the guard would delay nats.go's answer to the gateway's bytes,
// and any byte ends a loss while a write is blocked. Each of these options turns that delay off, as TCP data would.
var (
	shortWrites = nats.FlusherTimeout(time.Second) // not for TLS's last alert, which has a timeout of its own
	noReconnect = nats.NoReconnect()
)

// A gateway closes the connection of a dead server, with TLS's last alert or a WebSocket's close frame. That is no recovery.
func TestGatewayCloseIsNoRecovery(t *testing.T) {
	for scheme, option := range map[string]nats.Option{"tls": noReconnect, "ws": shortWrites, "wss": noReconnect} {
		runInVirtualTime(t, scheme, func(t *testing.T) {
			g, nc, r := loseServerBehindGateway(t, scheme, option)
			if !nc.IsConnected() {
				t.Fatal("the guard has not kept the stale connection")
			}
			g.closeSlowly()
			time.Sleep(time.Second)
			if nc.IsConnected() {
				t.Error("nats.go has not read the gateway's last bytes")
			}
			checkStillLost(t, nc, r)
		})
	}
}

// A gateway's ping frames do not end the loss, even if together they are larger than any control frame. The server's PONG ends
// it.
func TestGatewayPingsAreNoRecovery(t *testing.T) {
	for _, scheme := range []string{"ws", "wss"} {
		runInVirtualTime(t, scheme, func(t *testing.T) {
			g, nc, r := loseServerBehindGateway(t, scheme, shortWrites)
			for range 4 {
				testenv.MustGet[int](t)(io.WriteString(g.front, largestPingFrame))
				time.Sleep(1500 * time.Millisecond)
			}
			checkStillLost(t, nc, r)
			g.server.Heal(t)
			checkRecovers(t, nc, r)
		})
	}
}

// A PONG is as small as a gateway's own bytes, but it shows that the server is back.
func TestRecoveryBehindGateway(t *testing.T) {
	for _, scheme := range []string{"tls", "ws", "wss"} {
		runInVirtualTime(t, scheme, func(t *testing.T) {
			g, nc, r := loseServerBehindGateway(t, scheme)
			g.server.Heal(t)
			checkRecovers(t, nc, r)
		})
	}
}

// checkRecovers is called when the server is back. The guard may need two of its polls to see the PONG.
func checkRecovers(t *testing.T, nc *nats.Conn, r *record) {
	t.Helper()
	time.Sleep(2*liveness.PollInterval + time.Millisecond)
	if r.count(connection.EventResumed) != 1 {
		t.Fatal("want one recovery")
	}
	neverDeaf(t, nc, r, r.await(connection.EventLost, 1))
}

func checkStillLost(t *testing.T, nc *nats.Conn, r *record) {
	t.Helper()
	if r.count(connection.EventResumed) > 0 || r.count(connection.EventLost) != 1 {
		t.Error("want one loss, and no recovery")
	}
	lost := r.await(connection.EventLost, 1)
	if since, deaf := guard.Status(nc).Deaf(); !deaf || since.After(lost.At) {
		t.Errorf("deaf is %v since %v, but the loss was at %v", deaf, since, lost.At)
	}
}

// loseServerBehindGateway connects through a gateway, and cuts that off from its server. It returns a second after the loss.
func loseServerBehindGateway(t *testing.T, scheme string, options ...nats.Option) (*gateway, *nats.Conn, *record) {
	ca := pki.New(t)
	g := startGateway(t, scheme, ca.Server("127.0.0.1"))
	options = append(options, nats.SetCustomDialer(g))
	if scheme != "ws" {
		options = append(options, nats.Secure(ca.Client()))
	}
	if scheme == "tls" {
		options = append(options, nats.TLSHandshakeFirst())
	}
	nc, r := connectQuick(t, scheme+"://"+gatewayAddress, options...)
	<-g.isOpen
	t.Cleanup(func() { // Close would wait at a stale transport with nats.go's lock, which stops virtual time
		g.isClosing.Store(true)
		g.socket.Close()
		time.Sleep(time.Second)
	})
	g.server.BlackHole(t, brokertest.Both)
	r.await(connection.EventLost, 1)
	time.Sleep(time.Second)
	return g, nc, r
}

const gatewayAddress = "127.0.0.1:443"

// gateway ends TLS, a WebSocket or both in front of a server, in memory. It serves only the first connection. Further ones get
// no answer.
type gateway struct {
	network     *memnet.Network
	server      memoryServer
	isWebSocket bool
	isOpen      chan struct{} // closed when socket and front are set
	isClosing   atomic.Bool

	socket net.Conn // to the client
	front  net.Conn // socket, or TLS above it
}

func startGateway(t *testing.T, scheme string, secure *tls.Config) *gateway {
	g := &gateway{network: memnet.New(), isWebSocket: scheme != "tls", isOpen: make(chan struct{})}
	g.server, _ = startInMemory(t, natstest.Config{Server: func(o *server.Options) {
		o.TLSConfig, o.AllowNonTLS = secure, true // with TLS, nats.go needs an INFO that offers it
	}})
	back := testenv.MustGet[net.Conn](t)(g.server.InProcessConn())
	listener := testenv.MustGet[net.Listener](t)(g.network.Listen(gatewayAddress))
	var relay sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		back.Close()
		relay.Wait()
	})
	relay.Go(func() {
		accepted, err := listener.Accept()
		if err != nil {
			return
		}
		g.socket = slowSocket{accepted, &g.isClosing}
		g.front = g.socket
		if scheme != "ws" {
			g.front = tls.Server(g.socket, secure)
		}
		close(g.isOpen)
		defer accepted.Close()
		var client io.ReadWriter = g.front
		if g.isWebSocket {
			client, err = acceptWebSocket(g.front)
		}
		if err != nil {
			t.Error(err)
			return
		}
		relay.Go(func() { _, _ = io.Copy(back, client) })
		_, _ = io.Copy(client, back)
	})
	return g
}

func (g *gateway) Dial(network, address string) (net.Conn, error) {
	if g.isClosing.Load() { // nats.go would hold its lock while it waits for an answer, and so stop virtual time
		return nil, errors.New("the gateway has no server")
	}
	return g.network.DialContext(context.Background(), network, address)
}

// closeSlowly ends the connection in the usual way. The guard surely sees a part of the last bytes before nats.go closes the
// transport. Without the delay, that would be a race.
func (g *gateway) closeSlowly() {
	g.isClosing.Store(true)
	if g.isWebSocket {
		_, _ = io.WriteString(g.front, closeFrame)
	}
	g.front.Close()
}

// slowSocket delays the last byte of each write while isSlow is set.
type slowSocket struct {
	net.Conn
	isSlow *atomic.Bool
}

func (s slowSocket) Write(b []byte) (int, error) {
	if !s.isSlow.Load() {
		return s.Conn.Write(b)
	}
	n, err := s.Conn.Write(b[:len(b)-1])
	if err != nil {
		return n, err
	}
	time.Sleep(100 * time.Millisecond)
	last, err := s.Conn.Write(b[n:])
	return n + last, err
}

// The frames of a WebSocket's server (RFC 6455).
const closeFrame = "\x88\x02\x03\xe8"

var largestPingFrame = "\x89\x7d" + strings.Repeat("x", 125)

// webSocket is the server's end of a WebSocket, for frames below 64 KiB. nats-server has WebSockets only on real sockets.
type webSocket struct {
	in      *bufio.Reader
	out     io.Writer
	payload []byte // received, and not read yet
}

func acceptWebSocket(c net.Conn) (*webSocket, error) {
	w := &webSocket{in: bufio.NewReader(c), out: c}
	request, err := http.ReadRequest(w.in)
	if err != nil {
		return nil, err
	}
	accept := sha1.Sum([]byte(request.Header.Get("Sec-WebSocket-Key") + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
	_, err = fmt.Fprintf(c, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"+
		"Sec-WebSocket-Accept: %s\r\n\r\n", base64.StdEncoding.EncodeToString(accept[:]))
	return w, err
}

func (w *webSocket) Write(b []byte) (int, error) {
	header := []byte{0x82, byte(len(b))}
	if len(b) > 125 {
		header = binary.BigEndian.AppendUint16([]byte{0x82, 126}, uint16(len(b)))
	}
	_, err := w.out.Write(append(header, b...))
	return len(b), err
}

// Read skips control frames.
func (w *webSocket) Read(b []byte) (int, error) {
	for len(w.payload) == 0 {
		payload, isControl, err := w.readFrame()
		if err != nil {
			return 0, err
		}
		if !isControl {
			w.payload = payload
		}
	}
	n := copy(b, w.payload)
	w.payload = w.payload[n:]
	return n, nil
}

func (w *webSocket) readFrame() (payload []byte, isControl bool, err error) {
	next := func(n int) []byte {
		b := make([]byte, n)
		if err == nil {
			_, err = io.ReadFull(w.in, b)
		}
		return b
	}
	header := next(2)
	size := int(header[1] & 0x7f)
	if size == 126 {
		size = int(binary.BigEndian.Uint16(next(2)))
	}
	mask := next(4)
	payload = next(size)
	for i := range payload {
		payload[i] ^= mask[i%4]
	}
	return payload, header[0]&0x08 != 0, err
}
