package wire

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
)

// describeHubOps parses input, which arrives in pieces of the given size.
func describeHubOps(input []byte, piece int) string {
	var text strings.Builder
	var op Op
	p := NewHubParser(1000)
	for from, to := 0, 0; ; {
		n, err := p.Next(input[from:to], &op)
		switch from += n; {
		case err != nil:
			return text.String() + err.Error()
		case n == 0 && to == len(input):
			return text.String()
		case n == 0:
			to = min(to+piece, len(input))
		case op.Kind == Msg || op.Kind == HMsg:
			fmt.Fprintf(&text, "%s to %s reply %s queues %s %q %q;", op.Subject, op.SID, op.Reply, op.Queue, op.Header(), op.Payload())
			if op.Queue == nil {
				text.WriteString("Queue is nil;")
			}
		case op.Kind == Sub || op.Kind == Unsub:
			fmt.Fprintf(&text, "%s %s queue %s sid %s;", op.Kind, op.Subject, op.Queue, op.SID)
		case op.Kind != None:
			fmt.Fprintf(&text, "%s;", op.Kind)
		}
	}
}

var hubSamples = map[string]string{
	"LS+ a.*\r\nLS+ a q 3\r\nLS- a q\r\n":        "SUB a.* queue  sid a.*;SUB a queue q sid a q;UNSUB a queue q sid a q;",
	"PING\r\nINFO {}\r\n-ERR 'x'\r\n":            "PING;INFO;-ERR;",
	"LMSG a 1\r\nx\r\n":                          `a to a reply  queues  "" "x";`,
	"LMSG a | 7 1\r\nx\r\n":                      `a to a reply  queues 7 "" "x";`,
	"HMSG a + r q1 q2 1 2\r\nhx\r\n":             `a to a reply r queues q1 q2 "h" "x";`,
	"LMSG a $JS.ACK.S@.c.1.1.1.1.0@b@ 0\r\n\r\n": `b@ to a reply $JS.ACK.S@.c.1.1.1.1.0 queues  "" "";`,
	"LS+ a q\r\n":                                ErrArguments.Error(),
	"LS+ \r\n":                                   ErrArguments.Error(),
	"LMSG a r q 1\r\n":                           ErrArguments.Error(),
	"HMSG a 2 1\r\n":                             ErrArguments.Error(),
	"LMSG a 1001\r\n":                            ErrMaxPayload.Error(),
	"MSG a 1 0\r\n\r\n":                          ErrUnknownOperation.Error(),

	"LMSG a _GR_.123456.123456.$JS.ACK.S.c@.1.1.1.1.0@b 0\r\n\r\n": `b to a reply _GR_.123456.123456.$JS.ACK.S.c@.1.1.1.1.0 queues  "" "";`,
}

func TestHubParser(t *testing.T) {
	for input, want := range hubSamples {
		if got := describeHubOps([]byte(input), len(input)); got != want {
			t.Errorf("%q: got %s, want %s", input, got, want)
		}
	}
}

// The parser reads what AppendLeafMsg writes.
func TestLeafMsgRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		header, payload := strings.Repeat("h", random.IntN(2)*12), strings.Repeat("p", random.IntN(20))
		reply := []string{"", "inbox", "+", "$JS.ACK.S.c.1.1.1.1.0"}[random.IntN(4)]
		queues, to := []string{"q", "7", "|"}[:random.IntN(4)], "a.b"
		if isAckSubject([]byte(reply)) && random.IntN(2) == 0 {
			to = "deliver"
		}
		op := &Op{Subject: []byte("a.b"), Reply: []byte(reply), HeaderLen: len(header), Content: []byte(header + payload + crlf),
			HeaderSizeText: []byte(strconv.Itoa(len(header))), SizeText: []byte(strconv.Itoa(len(header + payload)))}
		encoded := AppendLeafMsg(nil, op, []byte(to), queues)
		want := fmt.Sprintf("a.b to %s reply %s queues %s %q %q;", to, reply, strings.Join(queues, " "), header, payload)
		if got := describeHubOps(encoded, 1+random.IntN(100)); got != want || len(encoded) > LeafMsgSize(op, []byte(to), queues) {
			t.Fatalf("%q: got %s, want %s", encoded, got, want)
		}
	}
}

// The result depends neither on how the input is divided, nor on the fast path, which needs "LMSG" in upper case.
func FuzzHubParser(f *testing.F) {
	for input := range hubSamples {
		f.Add([]byte(input))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		want := describeHubOps(input, len(input))
		if rest, ok := bytes.CutPrefix(input, []byte("LMSG")); ok {
			input = append([]byte("lmsg"), rest...)
		}
		if got := describeHubOps(input, 1); got != want {
			t.Errorf("%q: %s byte by byte, %s at once", input, got, want)
		}
	})
}
