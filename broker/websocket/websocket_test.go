package websocket_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	client "github.com/coder/websocket"
	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/websocket"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testkit/pki"
)

const testTimeout = testenv.Patience

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }

// start starts a broker that lets browsers in, and returns the address for them.
func start(t *testing.T, cfg broker.Config, ws websocket.Config) (b *broker.Broker, addr string) {
	t.Helper()
	ws.HandshakeTimeout = cmp.Or(ws.HandshakeTimeout, testTimeout) // a busy machine can miss the default
	l, err := websocket.Listen(ws)
	if err != nil {
		t.Fatal(err)
	}
	cfg.Port, cfg.Listeners = broker.RandomPort, []net.Listener{l}
	cfg.AuthTimeout = testTimeout // a busy machine can miss the default
	b, err = broker.Start(cfg)
	if err != nil {
		l.Close()
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := b.Shutdown(ctx); err != nil {
			t.Error(err)
		}
	})
	return b, l.Addr().String()
}

// Messages of all sizes pass between a WebSocket and a socket, compressed or not,
// encrypted or not.
func TestMessages(t *testing.T) {
	ca := pki.New(t)
	for _, c := range []struct {
		name    string
		cfg     websocket.Config
		scheme  string
		options []nats.Option
	}{
		{"plain", websocket.Config{}, "ws://", nil},
		{"compressed", websocket.Config{Compression: true}, "ws://", []nats.Option{nats.Compression(true)}},
		{"encrypted", websocket.Config{TLS: ca.Server("127.0.0.1")}, "wss://", []nats.Option{nats.Secure(ca.Client())}},
	} {
		t.Run(c.name, func(t *testing.T) {
			b, addr := start(t, broker.Config{}, c.cfg)
			browser, err := natsclient.Connect(c.scheme+addr, c.options...)
			if err != nil {
				t.Fatal(err)
			}
			defer browser.Close()
			other, err := natsclient.Connect(b.URL())
			if err != nil {
				t.Fatal(err)
			}
			defer other.Close()
			if _, err := browser.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(m.Data) }); err != nil {
				t.Fatal(err)
			}
			if err := browser.Flush(); err != nil {
				t.Fatal(err)
			}
			for _, size := range []int{0, 1, 125, 126, 65535, 65536, 1 << 20} {
				want := bytes.Repeat([]byte("0123456789abcdef"), size/16+1)[:size]
				m, err := other.Request("echo", want, testTimeout)
				if err != nil || !bytes.Equal(m.Data, want) {
					t.Fatalf("%d bytes: got something else (%v)", size, err)
				}
			}
		})
	}
}

// An invalid offer of compression is declined, and the handshake continues.
func TestInvalidOffers(t *testing.T) {
	_, addr := start(t, broker.Config{}, websocket.Config{Compression: true})
	for offer, wantCompression := range map[string]bool{
		"permessage-deflate; future=1":                                       false,
		"permessage-deflate; client_max_window_bits=7":                       false,
		"permessage-deflate; client_max_window_bits; client_max_window_bits": false,
		"permessage-deflate; future=1, permessage-deflate":                   true,
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addr, nil)
		testenv.Must(t, err)
		request.Header = http.Header{"Upgrade": {"websocket"}, "Connection": {"Upgrade"}, "Sec-Websocket-Version": {"13"},
			"Sec-Websocket-Key": {"MDEyMzQ1Njc4OWFiY2RlZg=="}, "Sec-Websocket-Extensions": {offer}}
		answer, err := new(http.Transport).RoundTrip(request)
		testenv.Must(t, err)
		answer.Body.Close()
		accepted := answer.Header.Get("Sec-WebSocket-Extensions")
		if answer.StatusCode != http.StatusSwitchingProtocols || (accepted != "") != wantCompression {
			t.Errorf("%s: status %d, extensions %q", offer, answer.StatusCode, accepted)
		}
	}
}

// Origins decide which pages may connect, and cookies contain the login.
func TestWhoComes(t *testing.T) {
	users := []broker.User{
		{Name: "ann", Proof: broker.Password("a"), ConnectionTypes: []string{broker.TypeWebSocket}},
		{Name: "bob", Proof: broker.Password("b"), ConnectionTypes: []string{broker.TypeStandard}},
	}
	_, open := start(t, broker.Config{Users: users}, websocket.Config{UserCookie: "user", PasswordCookie: "secret"})
	_, same := start(t, broker.Config{}, websocket.Config{SameOrigin: true})
	_, listed := start(t, broker.Config{}, websocket.Config{AllowedOrigins: []string{"https://shop.example"}})
	const connect = "CONNECT {\"verbose\":true}\r\n"
	for _, c := range []struct {
		name, addr, origin, cookies, want string
	}{
		{"a cookie", open, "http://elsewhere.example", "user=ann; secret=a", "+OK\r\n"},
		{"a wrong cookie", open, "", "user=ann; secret=b", "-ERR 'Authorization Violation'\r\n"},
		{"not by WebSocket", open, "", "user=bob; secret=b", "-ERR 'Authorization Violation'\r\n"},
		{"nobody", open, "", "", "-ERR 'Authorization Violation'\r\n"},
		{"the same origin", same, "http://" + same, "", "+OK\r\n"},
		{"another port", same, "http://127.0.0.1:1", "", ""},
		{"another scheme", same, "https://" + same, "", ""},
		{"no page", same, "", "", "+OK\r\n"},
		{"a listed origin", listed, "https://SHOP.example:443", "", "+OK\r\n"},
		{"an origin that is not listed", listed, "https://shop.example.evil", "", ""},
		{"no origin at all", listed, "null", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			header := http.Header{"Cookie": {c.cookies}}
			if c.origin != "" {
				header.Set("Origin", c.origin)
			}
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			ws, resp, err := client.Dial(ctx, "ws://"+c.addr, &client.DialOptions{HTTPHeader: header})
			if err != nil {
				if c.want != "" || resp == nil || resp.StatusCode != http.StatusForbidden {
					t.Errorf("refused: %v", err)
				}
				return
			}
			defer ws.CloseNow()
			if _, _, err := ws.Read(ctx); err != nil { // the INFO
				t.Fatal(err)
			}
			if err := ws.Write(ctx, client.MessageText, []byte(connect)); err != nil {
				t.Fatal(err)
			}
			_, got, err := ws.Read(ctx)
			if string(got) != c.want || err != nil {
				t.Errorf("got %q (%v), want %q", got, err, c.want)
			}
		})
	}
}

// A client that reads nothing does not prevent the broker from stopping, and leaves no goroutines
// behind.
func TestStuckClient(t *testing.T) {
	b, addr := start(t, broker.Config{WriteDeadline: 100 * time.Millisecond}, websocket.Config{})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	ws, _, err := client.Dial(ctx, "ws://"+addr, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ws.CloseNow()
	if err := ws.Write(ctx, client.MessageBinary, []byte("SUB x 1\r\n")); err != nil {
		t.Fatal(err)
	}
	nc, err := natsclient.Connect(b.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	large := make([]byte, 1<<20)
	for b.NumClients() > 1 && !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		if err := nc.Publish("x", large); err != nil {
			t.Fatal(err)
		}
		_ = nc.Flush()
	}
	if b.NumClients() > 1 {
		t.Error("a client that reads nothing is still connected")
	}
}

func TestBadOrigin(t *testing.T) {
	if l, err := websocket.Listen(websocket.Config{AllowedOrigins: []string{"shop.example"}}); err == nil {
		l.Close()
		t.Error("a name without a scheme is accepted as an origin")
	}
}

// Pings are answered. Both sides can close a connection properly: the last messages arrive before the
// close frame, and a close frame is answered.
func TestControlFrames(t *testing.T) {
	b, addr := start(t, broker.Config{}, websocket.Config{})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	dial := func() *client.Conn {
		ws, _, err := client.Dial(ctx, "ws://"+addr, nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { ws.CloseNow() })
		if _, _, err := ws.Read(ctx); err != nil { // INFO
			t.Fatal(err)
		}
		return ws
	}
	if err := dial().Close(client.StatusNormalClosure, "done"); err != nil {
		t.Errorf("the client closes: %v", err)
	}
	pinged := dial()
	pinged.CloseRead(ctx) // reads the answer
	if err := pinged.Ping(ctx); err != nil {
		t.Errorf("ping: %v", err)
	}
	wrong := dial()
	if err := wrong.Write(ctx, client.MessageBinary, []byte("HELLO\r\n")); err != nil {
		t.Fatal(err)
	}
	if _, text, err := wrong.Read(ctx); !bytes.HasPrefix(text, []byte("-ERR ")) {
		t.Errorf("after a protocol error: got %q (%v)", text, err)
	}
	if _, _, err := wrong.Read(ctx); client.CloseStatus(err) != client.StatusProtocolError {
		t.Errorf("after a protocol error: %v, want a close frame", err)
	}
	idle := dial()
	if err := b.Shutdown(ctx); err != nil {
		t.Fatal(err)
	}
	if _, _, err := idle.Read(ctx); client.CloseStatus(err) != client.StatusGoingAway {
		t.Errorf("the broker stops: %v, want a close frame", err)
	}
}

// Subscribers with the same sid share the output of a batch, but each one gets it in frames.
func TestFanOut(t *testing.T) {
	b, addr := start(t, broker.Config{}, websocket.Config{})
	subs := make([]*nats.Subscription, 10)
	for i := range subs {
		browser, err := natsclient.Connect("ws://" + addr)
		if err != nil {
			t.Fatal(err)
		}
		defer browser.Close()
		if subs[i], err = browser.SubscribeSync("x"); err != nil {
			t.Fatal(err)
		}
		if err := browser.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	publisher, err := natsclient.Connect(b.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer publisher.Close()
	for i := range 4 {
		want := bytes.Repeat([]byte{'a' + byte(i)}, 40<<10)
		if err := publisher.Publish("x", want); err != nil {
			t.Fatal(err)
		}
		for k, sub := range subs {
			if m, err := sub.NextMsg(testTimeout); err != nil || !bytes.Equal(m.Data, want) {
				t.Fatalf("subscriber %d has not received message %d (error %v)", k, i, err)
			}
		}
	}
}
