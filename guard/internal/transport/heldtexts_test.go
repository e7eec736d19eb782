package transport

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
)

func TestSentTextsAreDropped(t *testing.T) {
	var h heldTexts
	h.add([]byte("PUB a 0\r\n\r\n"), 0)
	h.add([]byte("PUB b 0\r\n\r\n"), 33)
	h.dropSent(40)
	if len(h.writes) != 1 || h.writes[0].start != 33 {
		t.Errorf("%v remains, want only the second write", h.writes)
	}
}

// A large message has many TLS records. Their waits must not add up.
func TestOnlyTheFirstRecordWaitsForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		socket, server := net.Pipe()
		defer server.Close()
		options := &nats.Options{AllowReconnect: true, ReconnectBufSize: 1, FlusherTimeout: time.Minute}
		c := New(endOnlyOwner{}, NewClient(Config{Options: options}), Dialled{Conn: socket})
		_ = c.SetDeadline(time.Time{})
		makeStale(c)
		began := time.Now()
		c.StaleLoss().At = began
		_ = c.SetWriteDeadline(began.Add(time.Minute))
		for range 10 {
			_, _ = io.WriteString(c, "record")
		}
		if waited := time.Since(began); waited != 0 || c.out.held.size() != 10*len("record") {
			t.Errorf("%d bytes are held after %v", c.out.held.size(), waited)
		}
	})
}
