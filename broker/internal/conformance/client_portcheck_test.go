package conformance

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"vigil/broker"
	"vigil/broker/websocket"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
	"vigil/internal/testkit/pki"
)

// endAfter connects twice. Each time it waits for INFO if getsInfo is set, sends data, and closes. On Linux, the second
// close is a reset. Other systems may drop unread data at a reset, or the whole connection before its accept.
func endAfter(t *testing.T, addr net.Addr, getsInfo bool, data string) {
	t.Helper()
	for _, resets := range []bool{false, runtime.GOOS == "linux"} {
		c := rawconn.Dial(t, addr.String())
		if getsInfo {
			c.Exchange(t, "", "INFO")
		}
		testenv.Must(t, c.Send(data))
		if resets {
			testenv.Must(t, c.Conn.(*net.TCPConn).SetLinger(0))
		}
		testenv.Must(t, c.Close())
	}
}

// refusedAfter waits until n connections have ended, and returns the number of refused ones.
func refusedAfter(t *testing.T, b *broker.Broker, n int) (refused int) {
	t.Helper()
	line := regexp.MustCompile(`vigil_broker_clients_ended_total\{reason="(\w+)"\} (\d+)`)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	testenv.Eventually(t, fmt.Sprint("the end of ", n, " connections"), func() bool {
		answer := testenv.MustGet[*http.Response](t)(client.Get("http://" + b.MonitorAddr().String() + "/metrics"))
		defer answer.Body.Close()
		text := testenv.MustGet[[]byte](t)(io.ReadAll(answer.Body))
		ended := 0
		for _, match := range line.FindAllStringSubmatch(string(text), -1) {
			count, _ := strconv.Atoi(match[2])
			ended += count
			if match[1] == "refused" {
				refused = count
			}
		}
		return ended == n
	})
	return refused
}

// clientHello returns the first record of a TLS client.
func clientHello(t *testing.T, cfg *tls.Config) string {
	near, far := net.Pipe()
	defer far.Close()
	go tls.Client(near, cfg).Handshake() // ends when far is closed
	record := make([]byte, 16<<10)
	n, err := far.Read(record)
	testenv.Must(t, err)
	return string(record[:n])
}

func wantNoWarning(t *testing.T, log *leafLog) {
	t.Helper()
	if strings.Contains(log.String(), "level=WARN") {
		t.Errorf("logged\n%s", log)
	}
}

// Only a connection that ends before its first byte is a port check. Node rejects a certificate without an alert.
func TestPortCheckIsNoRefusal(t *testing.T) {
	ca := pki.New(t)
	hello := clientHello(t, &tls.Config{ServerName: "broker"})
	for _, tc := range []struct{ handshakeFirst, polled bool }{{false, true}, {true, true}, {false, false}, {true, false}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			cfg := leafConfig(t, "")
			cfg.TLS = &broker.TLS{Config: ca.Server("127.0.0.1"), HandshakeFirst: tc.handshakeFirst, Timeout: patience}
			if !tc.polled {
				l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
				cfg.Listener = unpolledListener{l.(*net.TCPListener)}
			}
			b, log := startLeaf(t, cfg)
			endAfter(t, b.Addr(), false, "")
			endAfter(t, b.Addr(), !tc.handshakeFirst, "")
			if n := refusedAfter(t, b, 4); n != 0 {
				t.Errorf("%d port checks count as refused", n)
			}
			wantNoWarning(t, log)

			endAfter(t, b.Addr(), !tc.handshakeFirst, hello[:1])
			endAfter(t, b.Addr(), !tc.handshakeFirst, hello)
			if n := refusedAfter(t, b, 8); n != 4 {
				t.Errorf("%d of 4 abandoned handshakes count as refused", n)
			}
		})
	}
}

// All ports share MaxRate, so a check that counted there would cause the refusal of a real handshake.
func TestPortChecksOfLeafAndWebSocketPorts(t *testing.T) {
	ca := pki.New(t)
	for _, handshakeFirst := range []bool{false, true} {
		ws := testenv.MustGet[*websocket.Listener](t)(websocket.Listen(websocket.Config{TLS: ca.Server("127.0.0.1")}))
		cfg := hubConfig(t, "", "")
		cfg.Listeners = []net.Listener{ws}
		cfg.LeafPort.TLS = &broker.TLS{Config: ca.Server("127.0.0.1"), HandshakeFirst: handshakeFirst, Timeout: patience, MaxRate: 1}
		b, log := startLeaf(t, cfg)
		for range 3 {
			endAfter(t, ws.Addr(), false, "")
			endAfter(t, b.LeafAddr(), false, "")
			endAfter(t, b.LeafAddr(), !handshakeFirst, "")
		}
		c := rawconn.Dial(t, b.LeafAddr().String())
		if !handshakeFirst {
			c.Exchange(t, "", "INFO")
		}
		clientConfig := ca.Client()
		clientConfig.ServerName = "127.0.0.1"
		testenv.Must(t, tls.Client(c.Conn, clientConfig).Handshake())
		refusedAfter(t, b, 0) // no check has become a client
		testenv.Must(t, b.Shutdown(t.Context()))
		wantNoWarning(t, log)
	}
}
