package websocket_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"

	"vigil/broker"
	"vigil/broker/websocket"
	"vigil/internal/testenv/natsclient"
)

// subscribe connects a client with a receive buffer of fixed size, which subscribes to x.
func subscribe(tb testing.TB, addr string) (net.Conn, *bufio.Reader) {
	tb.Helper()
	dialer := ws.Dialer{NetDial: func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err == nil {
			err = conn.(*net.TCPConn).SetReadBuffer(128 << 10)
		}
		return conn, err
	}}
	conn, early, _, err := dialer.Dial(tb.Context(), "ws://"+addr)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(testTimeout))
	in := bufio.NewReaderSize(withBuffered(conn, early), 64<<10)
	login := "CONNECT {\"verbose\":false}\r\nSUB x 1\r\nPING\r\n"
	if err := ws.WriteFrame(conn, ws.MaskFrame(ws.NewTextFrame([]byte(login)))); err != nil {
		tb.Fatal(err)
	}
	for payload := []byte(nil); !bytes.HasSuffix(payload, []byte("PONG\r\n")); {
		if _, payload, err = readFrame(in); err != nil {
			tb.Fatal(err)
		}
	}
	return conn, in
}

// A client that reads slowly gets every byte, and the answer to its last ping, while the broker writes parts of
// frames.
func TestSlowReader(t *testing.T) {
	b, addr := start(t, broker.Config{}, websocket.Config{})
	conn, in := subscribe(t, addr)
	publisher, err := natsclient.Connect(b.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer publisher.Close()
	var want strings.Builder
	for i := range 60 {
		message := strings.Repeat(strconv.Itoa(i), 1+i*2000)
		fmt.Fprintf(&want, "MSG x 1 %d\r\n%s\r\n", len(message), message)
		if err := publisher.Publish("x", []byte(message)); err != nil {
			t.Fatal(err)
		}
	}
	if err := publisher.Flush(); err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	pings, pong := 0, 0
	for got.Len() < want.Len() || pong < pings {
		op, payload, err := readFrame(in)
		if err != nil {
			t.Fatalf("after %d of %d bytes and pong %d of %d: %v", got.Len(), want.Len(), pong, pings, err)
		}
		if op == ws.OpPong {
			if n, err := strconv.Atoi(string(payload)); err != nil || n <= pong || n > pings {
				t.Fatalf("pong %q after %d, with %d pings sent", payload, pong, pings)
			} else {
				pong = n
			}
			continue
		}
		got.Write(bytes.ReplaceAll(payload, []byte("PING\r\n"), nil)) // on a slow machine, the broker sends its first PING
		pings++
		if err := ws.WriteFrame(conn, ws.MaskFrame(ws.NewPingFrame([]byte(strconv.Itoa(pings))))); err != nil {
			t.Fatal(err)
		}
	}
	if got.String() != want.String() {
		t.Errorf("got other content than was published")
	}
}

// If the broker closes a slow client while a frame is in progress, it does not write a close frame into that.
func TestFrameCutOff(t *testing.T) {
	b, addr := start(t, broker.Config{WriteDeadline: 100 * time.Millisecond}, websocket.Config{})
	_, in := subscribe(t, addr)
	publisher, err := natsclient.Connect(b.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer publisher.Close()
	message := bytes.Repeat([]byte("x"), 100_000)
	for deadline := time.Now().Add(testTimeout); b.NumClients() > 1; {
		if time.Now().After(deadline) {
			t.Fatal("the client is still connected")
		}
		if err := publisher.Publish("x", message); err != nil {
			t.Fatal(err)
		}
		_ = publisher.Flush()
	}
	var got []byte
	for {
		op, payload, err := readFrame(in)
		if op != ws.OpClose {
			got = append(got, payload...)
		}
		if err != nil {
			break
		}
	}
	got = bytes.ReplaceAll(got, []byte("PING\r\n"), nil)
	delivery := fmt.Appendf(nil, "MSG x 1 %d\r\n%s\r\n", len(message), message)
	if want := bytes.Repeat(delivery, len(got)/len(delivery)+1); len(got) == 0 || !bytes.HasPrefix(want, got) {
		t.Errorf("got %d bytes that are not the beginning of what was published", len(got))
	}
}

// BenchmarkDelivery sends messages of 1 KiB from one WebSocket client to another.
func BenchmarkDelivery(b *testing.B) {
	l, err := websocket.Listen(websocket.Config{})
	if err != nil {
		b.Fatal(err)
	}
	br, err := broker.Start(broker.Config{Port: broker.RandomPort, Listeners: []net.Listener{l}})
	if err != nil {
		b.Fatal(err)
	}
	defer br.Shutdown(context.Background())
	const batch, size = 100, 1 << 10
	_, in := subscribe(b, l.Addr().String())
	publisher, _, _, err := ws.Dial(b.Context(), "ws://"+l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	defer publisher.Close()
	go func() { _, _ = io.Copy(io.Discard, publisher) }() // ends with publisher
	message := fmt.Sprintf("PUB x %d\r\n%s\r\n", size, strings.Repeat("x", size))
	frame := ws.MustCompileFrame(ws.MaskFrame(ws.NewBinaryFrame([]byte(strings.Repeat(message, batch)))))
	rounds := b.N/batch + 1
	b.SetBytes(size)
	b.ResetTimer()
	go func() {
		for range rounds {
			if _, err := publisher.Write(frame); err != nil {
				return // the subscriber fails, too
			}
		}
	}()
	for remaining := int64(rounds * batch * (len("MSG x 1 1024\r\n") + size + 2)); remaining > 0; {
		h, err := ws.ReadHeader(in)
		if err != nil {
			b.Fatal(err)
		}
		if _, err := in.Discard(int(h.Length)); err != nil {
			b.Fatal(err)
		}
		remaining -= h.Length
	}
}

func readFrame(in io.Reader) (ws.OpCode, []byte, error) {
	h, err := ws.ReadHeader(in)
	if err != nil {
		return 0, nil, err
	}
	payload := make([]byte, h.Length)
	n, err := io.ReadFull(in, payload)
	return h.OpCode, payload[:n], err
}

func withBuffered(conn net.Conn, early *bufio.Reader) io.Reader {
	if early == nil {
		return conn
	}
	return io.MultiReader(early, conn)
}
