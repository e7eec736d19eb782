package conformance

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"

	"vigil/internal/base/errno"
	"vigil/internal/testenv/rawconn"
)

// rawClient sends and expects lines of the protocol. If something else arrives, the test fails.
type rawClient struct {
	*rawconn.Conn
	t     *testing.T
	ended bool
	// repeats: the server may report an invalid subject twice if the payload arrives in another
	// read than the control line. nats-server does.
	repeats bool
	last    string // the last line
}

func dialRaw(t *testing.T, addr string) *rawClient {
	t.Helper()
	return &rawClient{Conn: rawconn.Dial(t, addr), t: t}
}

func newRaw(t *testing.T, conn net.Conn) *rawClient { return &rawClient{Conn: rawconn.New(conn), t: t} }

// quiet are the CONNECT options in most tests.
const quiet = `{"verbose":false,"pedantic":false,"headers":true,"no_responders":true}`

func (c *rawClient) ready(options string) {
	c.t.Helper()
	c.write("CONNECT " + options + "\r\n")
	c.flush()
}

// write sends text. It ignores errors: if the broker has closed the connection, the next read
// fails.
func (c *rawClient) write(text string) { _ = c.Send(text) }

// flush sends a PING and waits for the PONG. No other line may arrive before it.
func (c *rawClient) flush() {
	c.t.Helper()
	c.write("PING\r\n")
	c.expect("flush", "PONG")
}

// line returns the next line without its CRLF. It answers PINGs and skips them, since they may come
// at any time.
func (c *rawClient) line() (string, error) {
	for {
		text, err := c.Line()
		if err != nil {
			return text, err
		}
		if c.repeats && text == c.last && strings.HasPrefix(text, "-ERR 'Invalid Publish") {
			continue
		}
		c.last = text
		if n := len(text) - 2; n >= 0 && text[n] == '\r' {
			return text[:n], nil
		}
		return text, nil
	}
}

func (c *rawClient) expect(at, want string) {
	c.t.Helper()
	got, err := c.line()
	if got != want || err != nil {
		c.t.Fatalf("%s: got %.300q (error %v), want %.300q", at, got, err, want)
	}
}

func (c *rawClient) expectMatch(at string, want *regexp.Regexp) {
	c.t.Helper()
	got, err := c.line()
	if err != nil || !want.MatchString(got) {
		c.t.Fatalf("%s: got %.300q (error %v), want a match of %s", at, got, err, want)
	}
}

func (c *rawClient) expectUnordered(at string, want []string) {
	c.t.Helper()
	var got []string
	for range want {
		line, err := c.line()
		if err != nil {
			c.t.Fatalf("%s: %v after %q, want %q", at, err, got, want)
		}
		got = append(got, line)
	}
	slices.Sort(got)
	want = slices.Sorted(slices.Values(want))
	if !slices.Equal(got, want) {
		c.t.Fatalf("%s: got %q, want %q", at, got, want)
	}
}

func (c *rawClient) expectInfo(at, want string) {
	c.t.Helper()
	got, err := c.line()
	if err == nil {
		err = infoHas(got, want)
	}
	if err != nil {
		c.t.Fatalf("%s: %v", at, err)
	}
}

// expectEnd expects the end of the stream, with no line before it.
func (c *rawClient) expectEnd(at string) {
	c.t.Helper()
	got, err := c.line()
	// If the broker closes a connection with unread input, the kernel resets it.
	if got != "" || !errors.Is(err, io.EOF) && !errno.IsReset(err) {
		c.t.Fatalf("%s: got %.300q (error %v), want the end of the stream", at, got, err)
	}
	c.ended = true
	c.Conn.Close()
}

// infoHas returns an error if line lacks a key of want, a JSON object, or has another value for it.
func infoHas(line, want string) error {
	text, ok := strings.CutPrefix(line, "INFO ")
	if !ok || !strings.HasSuffix(text, "} ") {
		return fmt.Errorf("got %.200q, want an INFO", line)
	}
	var got, keys map[string]any
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(want), &keys); err != nil {
		return err
	}
	for key, value := range keys {
		if got[key] != value {
			return fmt.Errorf("INFO has %s %v, want %v", key, got[key], value)
		}
	}
	return nil
}
