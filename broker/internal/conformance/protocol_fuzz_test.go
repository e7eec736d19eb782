//go:build slow

package conformance

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// fuzzLimits make sure that closing is longer than the rest of any unfinished operation.
var fuzzLimits = limits{"max_payload": 1024, "max_control_line": 256}

// closing completes any operation that the input has left unfinished. The PINGs after it
// are then answered.
var closing = "\r\n" + strings.Repeat("PING\r\n", 300)

// FuzzSessionLikeStock lets one client send any input to Vigil and to nats-server, in two
// writes that are split at cut. Both must give the same answer.
func FuzzSessionLikeStock(f *testing.F) {
	for i, seed := range stockSeeds(f) {
		f.Add(seed, i)
	}
	vigil, stock := startVigil(f, fuzzLimits), startStock(f, fuzzLimits)
	f.Fuzz(func(t *testing.T, input []byte, cut int) {
		if len(input) > 4096 || onPurpose(input) {
			t.Skip("longer than worth while, or different on purpose")
		}
		cut = min(max(cut, 0), len(input))
		want, got := answer(t, stock, input, cut), answer(t, vigil, input, cut)
		if want != got {
			t.Errorf("input %q, cut at %d:\nnats-server says %q\nVigil says       %q", input, cut, tail(want), tail(got))
		}
	})
}

// stockSeeds returns the input of the scripts and the bad inputs. For fuzzing and in
// quick runs, it returns only an eighth of them.
func stockSeeds(f *testing.F) [][]byte {
	var seeds [][]byte
	for _, s := range allScripts(f) {
		var input []byte
		for _, st := range s.steps {
			if st.client == "c1" && st.verb[0] == '>' {
				input = append(input, st.text...)
				if st.verb == ">" {
					input = append(input, "\r\n"...)
				}
			}
		}
		seeds = append(seeds, input)
	}
	for _, b := range readBadInputs(f, "stock") {
		seeds = append(seeds, []byte(b.input), []byte("CONNECT "+quiet+"\r\n"+b.input))
	}
	if flag.Lookup("test.fuzz").Value.String() == "" {
		return seeds
	}
	var some [][]byte
	for i := 0; i < len(seeds); i += 8 {
		some = append(some, seeds[i])
	}
	return some
}

// onPurpose reports whether Vigil's answer to the input differs deliberately, as
// described in testdata/bad_input.tsv, or is not well defined.
func onPurpose(input []byte) bool {
	return strayReturn.Match(input) || // see CR in bad_input.tsv
		manyBlanks.Match(input) || // see blanks in bad_input.tsv
		peerError.Match(input) || // text after -ERR
		emptyLine.Match(input) || // nats-server reads the line feed as the first byte of the arguments
		relayed.Match(input) || // nats-server handles a client's HMSG as a repetition of its last PUB
		otherKinds.Match(input) || // CONNECT of a leaf node
		randomChoice(input)
}

var (
	strayReturn  = regexp.MustCompile(`\r[^\n]|\r$`)
	manyBlanks   = regexp.MustCompile(`[ \t]{257}`)
	peerError    = regexp.MustCompile(`(?i)-ERR`)
	relayed      = regexp.MustCompile(`(?i)HMSG`)
	emptyLine    = regexp.MustCompile(`(?i)(PUB|SUB|CONNECT|INFO)[ \t]*\n`)
	otherKinds   = regexp.MustCompile(`(?i)import|export|remote_account|proxy_sig|\\u00`)
	subscription = regexp.MustCompile(`(?i)SUB[ \t]`)
	traced       = regexp.MustCompile(`(?i)nats-trace|traceparent`)
)

// randomChoice reports whether an input has several subscriptions. The order of copies,
// or the queue group member for a message, is then random.
func randomChoice(input []byte) bool {
	return len(subscription.FindAll(input, 2)) > 1 || traced.Match(input)
}

// answer returns a broker's answer to input.
func answer(t *testing.T, r *rival, input []byte, cut int) string {
	t.Helper()
	conn, err := r.dial()
	testenv.Must(t, err)
	defer conn.Close()
	for _, part := range [][]byte{input[:cut], input[cut:], []byte(closing)} {
		if len(part) > 0 {
			_, _ = conn.Write(part) // if the connection is closed, reading fails later
		}
	}
	_ = closeWrite(conn)
	_ = conn.SetReadDeadline(time.Now().Add(patience))
	said, err := io.ReadAll(conn) // a RST counts as the end, too
	if late, ok := err.(interface{ Timeout() bool }); ok && late.Timeout() {
		t.Fatalf("%s does not close the connection", r.name)
	}
	testenv.Must(t, r.await(0))
	return plainAnswer(said)
}

// plainAnswer removes everything that the protocol leaves to the broker.
func plainAnswer(said []byte) string {
	var kept []string
	for line := range bytes.Lines(said) {
		text := string(line)
		switch {
		case text == "PING\r\n":
			continue
		case strings.HasPrefix(text, "INFO {\"server_id\""):
			text = "INFO\r\n"
		case len(kept) > 0 && text == kept[len(kept)-1] && strings.HasPrefix(text, "-ERR 'Invalid Publish"):
			continue // nats-server repeats it if the payload arrives in another read
		}
		kept = append(kept, text)
	}
	// nats-server sends this after the control line, Vigil after the complete message.
	return strings.ReplaceAll(strings.Join(kept, ""),
		"-ERR 'Invalid Publish Subject'\r\n-ERR 'Unknown", "-ERR 'Unknown")
}

// tail shortens a long series of PONGs at the end of text.
func tail(text string) string {
	pongs := strings.Count(text, "PONG\r\n")
	return fmt.Sprintf("%s (%d PONGs)", strings.ReplaceAll(text, "PONG\r\n", ""), pongs)
}
