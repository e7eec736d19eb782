//go:build slow

package websocket_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsflate"
	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/broker/websocket"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
)

// However a connection ends, the last words and a close frame arrive, with the code that nats-server sends.
func TestEndings(t *testing.T) {
	const limit = 1000
	_, vigil := start(t, broker.Config{MaxPayload: limit, MaxControlLine: limit, Users: []broker.User{{Name: "ann", Proof: broker.Password("a")}}},
		websocket.Config{Compression: true})
	theirs := natsserver.Start(t, server.Options{MaxPayload: limit, MaxControlLine: limit, Username: "ann", Password: "a",
		Websocket: server.WebsocketOpts{Host: "127.0.0.1", Port: -1, NoTLS: true, Compression: true}})
	frame := func(op ws.OpCode, rsv1 bool, payload string) string {
		f := ws.NewFrame(op, true, []byte(payload))
		f.Header.Rsv = ws.Rsv(rsv1, false, false)
		return string(ws.MustCompileFrame(ws.MaskFrame(f)))
	}
	text := func(s string) string { return frame(ws.OpText, false, s) }
	login := text("CONNECT {\"verbose\":false,\"user\":\"ann\",\"pass\":\"a\"}\r\n")
	for _, c := range []struct {
		name, sent string
		words      string
		want       ws.StatusCode // 0 is none
	}{
		{"closed", login + frame(ws.OpClose, false, "\x03\xe8bye"), "", ws.StatusNormalClosure},
		{"closed without a code", login + frame(ws.OpClose, false, ""), "", 0},
		{"half a code", login + frame(ws.OpClose, false, "\x03"), "", ws.StatusProtocolError},
		{"a code that is reserved", login + frame(ws.OpClose, false, "\x03\xed"), "", ws.StatusProtocolError},
		{"not masked", login + string(ws.MustCompileFrame(ws.NewTextFrame([]byte("x")))), "", ws.StatusProtocolError},
		{"unknown bits", login + "\xa1\x80\x00\x00\x00\x00", "", ws.StatusProtocolError},
		{"a negative length", login + "\x82\xff\x80" + strings.Repeat("\x00", 11), "", ws.StatusProtocolError},
		{"wrong password", text("CONNECT {\"user\":\"ann\",\"pass\":\"b\"}\r\n"), "Authorization Violation", ws.StatusPolicyViolation},
		{"unknown operation", login + text("HELLO\r\n"), "Unknown Protocol Operation", ws.StatusProtocolError},
		{"large message", login + text("PUB a 1001\r\n"), "Maximum Payload Violation", ws.StatusMessageTooBig},
		{"long line", login + text("SUB "+strings.Repeat("a", limit)+" 1\r\n"), "maximum control line exceeded", ws.StatusPolicyViolation},
	} {
		for name, url := range map[string]string{"vigil": "ws://" + vigil, "nats-server": theirs.WebsocketURL()} {
			for _, compressed := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, %s, compression %t", c.name, name, compressed), func(t *testing.T) {
					t.Parallel()
					dialer := ws.Dialer{}
					if compressed {
						dialer.Extensions = append(dialer.Extensions, wsflate.DefaultParameters.Option())
					}
					conn, early, _, err := dialer.Dial(t.Context(), url)
					if err != nil {
						t.Fatal(err)
					}
					defer conn.Close()
					_ = conn.SetDeadline(time.Now().Add(testTimeout))
					in := withBuffered(conn, early)
					if _, _, err := readFrame(in); err != nil { // INFO
						t.Fatal(err)
					}
					if _, err := io.WriteString(conn, c.sent); err != nil {
						t.Fatal(err)
					}
					words := ""
					op, payload, err := readFrame(in)
					for ; err == nil && op != ws.OpClose; op, payload, err = readFrame(in) {
						words += string(payload)
					}
					if name == "nats-server" && err == io.EOF {
						return // it does not always send a close frame
					}
					if !strings.Contains(words, c.words) {
						t.Errorf("the last words are %q, want %q", words, c.words)
					}
					if code, reason := ws.ParseCloseFrameData(payload); err != nil || code != c.want && (c.want != 0 || len(payload) > 0) {
						t.Errorf("closed with %d %q (%v), want %d", code, reason, err, c.want)
					}
				})
			}
		}
	}
}

// A client whose connection breaks while the broker writes to it leaves no open socket behind.
func TestBrokenConnectionsAreClosed(t *testing.T) {
	const folder, clients = "/proc/self/fd", 40
	if _, err := os.Stat(folder); err != nil {
		t.Skip(err)
	}
	b, addr := start(t, broker.Config{}, websocket.Config{})
	publisher, err := natsclient.Connect(b.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer publisher.Close()
	openFiles := func() int {
		entries, err := os.ReadDir(folder)
		if err != nil {
			t.Fatal(err)
		}
		return len(entries)
	}
	before := openFiles()
	message := make([]byte, 100_000)
	for range clients {
		conn, _, _, err := ws.Dial(t.Context(), "ws://"+addr)
		if err != nil {
			t.Fatal(err)
		}
		login := ws.MaskFrame(ws.NewTextFrame([]byte("CONNECT {\"verbose\":false}\r\nSUB x 1\r\nPUB x 0\r\n\r\n")))
		if err := ws.WriteFrame(conn, login); err != nil {
			t.Fatal(err)
		}
		in := bufio.NewReader(conn)
		for payload := []byte(nil); !bytes.HasPrefix(payload, []byte("MSG ")); {
			if _, payload, err = readFrame(in); err != nil {
				t.Fatal(err)
			}
		}
		for range 50 {
			if err := publisher.Publish("x", message); err != nil {
				t.Fatal(err)
			}
		}
		_ = conn.(*net.TCPConn).SetLinger(0) // the broker's next write fails
		_ = conn.Close()
	}
	testenv.Eventually(t, "the end of the clients", func() bool { return b.NumClients() <= 1 })
	testenv.Eventually(t, "closed sockets", func() bool { return openFiles() <= before+clients/4 })
}
