//go:build slow

package conformance

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// badInput is a line of testdata/bad_input.tsv: input that no correct client sends, and
// the expected result. The result contains the texts of the -ERRs, and then "open",
// "closed", or "waits" if an operation is unfinished.
type badInput struct {
	name, input string
	// then is what the client does next: "" for nothing, "fin" ends its output, "rst"
	// resets the connection.
	then string
	// after and before are the results after a CONNECT and without one.
	after, before string
	why           string // key of the reason why Vigil differs, or ""
}

const minBadInputs = 400

// readBadInputs reads the table with the results for the named broker.
func readBadInputs(t testing.TB, name string) []badInput {
	t.Helper()
	text, err := os.ReadFile("testdata/bad_input.tsv")
	testenv.Must(t, err)
	var all []badInput
	reasons := make(map[string]bool)
	for i, line := range strings.Split(string(text), "\n") {
		if reason, ok := strings.CutPrefix(line, "# why "); ok {
			key, _, _ := strings.Cut(reason, ":")
			reasons[key] = true
		}
		if line == "" || line[0] == '#' {
			continue
		}
		f := strings.Split(line, "\t")
		if len(f) != 5 && len(f) != 8 {
			t.Fatalf("bad_input.tsv:%d: %d fields, want 5, or 8 where Vigil differs", i+1, len(f))
		}
		b := badInput{name: f[0], then: f[2], after: f[3], before: f[4]}
		b.input, err = unescape(f[1])
		testenv.Must(t, err)
		if len(f) == 8 {
			b.why = f[7]
			if !reasons[b.why] {
				t.Errorf("bad_input.tsv:%d: Vigil differs without a reason", i+1)
			}
			if name == "vigil" {
				b.after, b.before = f[5], f[6]
			}
		}
		all = append(all, b)
	}
	if len(all) < minBadInputs {
		t.Errorf("%d inputs, want at least %d", len(all), minBadInputs)
	}
	return all
}

// TestBadInput sends every bad input, with and without a CONNECT before it, in one piece
// and byte by byte, over 64 connections at a time. Each must have the result from the
// table, and a correct pair of clients must lose no message meanwhile.
func TestBadInput(t *testing.T) {
	t.Parallel()
	for _, start := range []func(testing.TB, limits) *rival{startVigil, startStock} {
		r := start(t, nil)
		t.Run(r.name, func(t *testing.T) {
			if r.name == "stock" && testenv.Race {
				t.Skip("nats-server has a data race of its own, between CONNECT and a delivery")
			}
			stop := watchPair(t, r)
			playBadInputs(t, r, readBadInputs(t, r.name))
			messages := stop()
			testenv.Must(t, r.await(2)) // only the pair is left
			t.Logf("%d messages of the healthy pair", messages)
		})
	}
}

func playBadInputs(t *testing.T, r *rival, inputs []badInput) {
	free := make(chan struct{}, 64)
	var all sync.WaitGroup
	for i, b := range inputs {
		for _, connected := range []bool{false, true} {
			for _, how := range []style{coalesced, byByte} {
				free <- struct{}{}
				all.Go(func() { // waited for below
					defer func() { <-free }()
					want := b.before
					if connected {
						want = b.after
					}
					got, err := fate(r, b, fmt.Sprintf("fate.%d.%v.%d", i, connected, how), connected, how, want)
					// For some inputs, nats-server's answer depends on how much it reads
					// at once. On a busy machine, bytes that were sent one by one arrive
					// together.
					for try := 0; got != want && r.name == "stock" && how == byByte && try < 5; try++ {
						got, err = fate(r, b, fmt.Sprintf("fate.%d.%v.%d.%d", i, connected, how, try), connected, how, want)
					}
					if err != nil || got != want {
						t.Errorf("%s, connected %v, %v: %s (%v), want %s", b.name, connected, how, got, err, want)
					}
				})
			}
		}
	}
	all.Wait()
}

// silence is how long a client waits to make sure that nothing arrives.
const silence = 20 * time.Millisecond

// fate sends one input and returns the result. If nothing more is expected, it waits only
// for the time silence.
func fate(r *rival, b badInput, subject string, connected bool, how style, want string) (string, error) {
	conn, err := r.dial()
	if err != nil {
		return "", err
	}
	defer conn.Close()
	in := bufio.NewReader(conn)
	if connected {
		_, _ = conn.Write([]byte("CONNECT {\"verbose\":false,\"pedantic\":false,\"headers\":true}\r\n"))
	}
	send(conn, b.input, how)
	switch b.then {
	case "rst":
		return "reset", conn.(*net.TCPConn).SetLinger(0)
	case "fin":
		if err := closeWrite(conn); err != nil && want == "waits" {
			return "", err
		}
	default:
		send(conn, "SUB "+subject+" fate\r\nPUB "+subject+" 0\r\n\r\n", coalesced)
	}
	var texts []string
	for {
		wait := patience
		if strings.Join(append(slices.Clip(texts), "waits"), "; ") == want {
			wait = silence
		}
		_ = conn.SetReadDeadline(time.Now().Add(wait))
		event, err := readEvent(in)
		var late net.Error
		switch {
		case errors.As(err, &late) && late.Timeout():
			return strings.Join(append(texts, "waits"), "; "), nil
		case err != nil:
			return strings.Join(append(texts, "closed"), "; "), nil
		case event == "MSG "+subject+" fate 0\r\n\r\n":
			return strings.Join(append(texts, "open"), "; "), nil
		}
		if text, ok := strings.CutPrefix(event, "-ERR "); ok {
			if text = strings.Trim(text, "'\r\n"); !slices.Contains(texts, text) {
				texts = append(texts, text)
			}
		}
	}
}

// send writes text in one piece or byte by byte. A long text is only sent byte by byte at
// both ends, and the middle in larger pieces.
func send(conn net.Conn, text string, how style) {
	if how != byByte {
		_, _ = conn.Write([]byte(text))
		return
	}
	const ends = 200
	for i := 0; i < len(text); {
		n := 1
		if i > ends && i < len(text)-ends {
			n = min(997, len(text)-ends-i)
		}
		if _, err := conn.Write([]byte(text[i : i+n])); err != nil {
			return
		}
		i += n
	}
}

// watchPair starts two clients. One sends numbers to the other, 50 at a
// time. The returned function stops them and returns how many numbers arrived.
// The test fails if one was lost.
func watchPair(t *testing.T, r *rival) (stop func() int) {
	sub, pub := dialRaw(t, r.addr), dialRaw(t, r.addr)
	for _, c := range []*rawClient{sub, pub} {
		c.expectInfo("pair", "{}")
		c.ready(quiet)
	}
	const subject = "the.healthy.pair"
	sub.write("SUB " + subject + " 1\r\n")
	sub.flush()
	stopped, sent, received := make(chan struct{}), make(chan int, 1), make(chan error, 1)
	go func() { // ends with stopped, which stop closes and then waits for sent
		n := 0
		defer func() { sent <- n }()
		for {
			select {
			case <-stopped:
				pub.write("PUB " + subject + " 3\r\nend\r\n")
				return
			case <-time.After(time.Millisecond): // leaves the CPU to other tests
			}
			var batch strings.Builder
			for range 50 {
				text := fmt.Sprint(n)
				fmt.Fprintf(&batch, "PUB %s %d\r\n%s\r\n", subject, len(text), text)
				n++
			}
			pub.write(batch.String() + "PING\r\n")
			if line, err := pub.line(); line != "PONG" || err != nil {
				return
			}
		}
	}()
	go func() { // ends with the last message or the stream; stop waits for received
		for n := 0; ; n++ {
			_, _ = sub.line()
			text, err := sub.line()
			if text == "end" || err != nil {
				received <- err
				return
			}
			if text != fmt.Sprint(n) {
				received <- fmt.Errorf("got %q, want %d", text, n)
				return
			}
		}
	}()
	return func() int {
		close(stopped)
		n := <-sent
		if err := <-received; err != nil {
			t.Errorf("the healthy pair: %v", err)
		}
		return n
	}
}
