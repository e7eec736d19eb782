package websocket_test

import (
	"crypto/rand"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/gobwas/ws"
	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/websocket"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testkit/pki"
)

// A message counts even if it arrives in one read with the close frame.
func TestMessageBeforeTheCloseFrame(t *testing.T) {
	b, addr := start(t, broker.Config{}, websocket.Config{})
	nc, err := natsclient.Connect(b.URL())
	testenv.Must(t, err)
	defer nc.Close()
	sub, err := nc.SubscribeSync("last")
	testenv.Must(t, err)
	testenv.Must(t, nc.FlushTimeout(testTimeout))

	conn, _ := subscribe(t, addr)
	_, err = conn.Write(slices.Concat(
		ws.MustCompileFrame(ws.MaskFrame(ws.NewTextFrame([]byte("PUB last 0\r\n\r\n")))),
		ws.MustCompileFrame(ws.MaskFrame(ws.NewCloseFrame(nil)))))
	testenv.Must(t, err)
	_, err = sub.NextMsg(testTimeout)
	testenv.Must(t, err)
}

func TestStopDeliversTheBacklog(t *testing.T) {
	ca := pki.New(t)
	const messages = 20
	payload := make([]byte, 100_000)
	rand.Read(payload)
	for name, cfg := range map[string]websocket.Config{
		"plain": {}, "compressed": {Compression: true}, "encrypted": {TLS: ca.Server("127.0.0.1")},
	} {
		t.Run(name, func(t *testing.T) {
			b, addr := start(t, broker.Config{}, cfg)
			url := "ws://" + addr
			link, ended := new(pausableLink), make(chan struct{})
			options := []nats.Option{nats.Compression(true), nats.SetCustomDialer(link), nats.NoReconnect(),
				nats.ClosedHandler(func(*nats.Conn) { close(ended) })}
			if cfg.TLS != nil {
				url, options = "wss://"+addr, append(options, nats.Secure(ca.Client()))
			}
			browser, err := natsclient.Connect(url, options...)
			testenv.Must(t, err)
			defer browser.Close()
			_, err = browser.SubscribeSync("a")
			testenv.Must(t, err)
			testenv.Must(t, browser.FlushTimeout(testTimeout))
			pub, err := natsclient.Connect(b.URL(), nats.NoReconnect(), nats.ClosedHandler(func(*nats.Conn) { link.paused.Unlock() }))
			testenv.Must(t, err)
			defer pub.Close()

			link.paused.Lock() // until the stop has begun
			for range messages {
				testenv.Must(t, pub.Publish("a", payload))
			}
			testenv.Must(t, pub.FlushTimeout(testTimeout))
			testenv.Must(t, b.Shutdown(t.Context()))
			testenv.Await(t, "the end of the connection", ended)
			if got := browser.Stats().InMsgs; got != messages {
				t.Errorf("got %d of %d messages", got, messages)
			}
		})
	}
}

// pausableLink is a dialer and its only connection. No read returns while paused is locked.
type pausableLink struct {
	net.Conn
	paused sync.Mutex
}

func (l *pausableLink) Dial(network, address string) (_ net.Conn, err error) {
	l.Conn, err = net.Dial(network, address)
	return l, err
}

func (l *pausableLink) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	l.paused.Lock()
	defer l.paused.Unlock()
	return n, err
}
