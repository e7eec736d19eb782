package wire

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestReader(t *testing.T) {
	payload := strings.Repeat("x", 10_000)
	stream := "PING\r\nMSG a 1 10000\r\n" + payload + "\r\nPONG\r\nMSG a"
	for _, from := range []io.Reader{strings.NewReader(stream), iotest.OneByteReader(strings.NewReader(stream))} {
		r := Reader{Parser: Parser{Side: FromBroker}, From: from}
		var op Op
		for _, want := range []Kind{Ping, Msg, Pong} {
			err := r.Next(&op)
			if err != nil || op.Kind != want || want == Msg && string(op.Payload()) != payload {
				t.Fatalf("got %v, %v; want %v", op.Kind, err, want)
			}
		}
		err := r.Next(&op)
		if !errors.Is(err, io.EOF) || string(r.Unread()) != "MSG a" {
			t.Errorf("at the end: %v, and %q is unread", err, r.Unread())
		}
	}
}
