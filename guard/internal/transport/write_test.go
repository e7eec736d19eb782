package transport

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/testsupport/testenv/virtualtime"
)

// endOnlyHost is a Host for a transport that is never watched.
type endOnlyHost struct{ Host }

func (endOnlyHost) OnEnd(*Conn, Ending) {}

// A write blocks right after Connect. It holds nats.go's lock, so the client cannot get its drain signal before the loss.
func TestWriteIsHeldBeforeTheDrainSignal(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const login, message = "CONNECT {}\r\n", "PUB a 1\r\nx\r\n"
		socket, server := net.Pipe()
		go func() {
			defer server.Close()
			_, _ = io.CopyN(io.Discard, server, int64(len(login)+3))
		}()
		client := NewClient(Config{Options: &nats.Options{AllowReconnect: true}})
		c := New(endOnlyHost{}, client, Dialled{Conn: socket})
		_, _ = io.WriteString(c, login)
		_ = c.SetDeadline(time.Time{})
		_, err := io.WriteString(c, message)
		if err != nil || string(c.unsent()) != message {
			t.Errorf("%q is unsent: %v", c.unsent(), err)
		}
	})
}
