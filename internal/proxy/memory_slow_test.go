//go:build slow

package proxy

import (
	"bytes"
	"crypto/rand"
	"errors"
	"strings"
	"testing"

	natsd "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

func TestLargeMessageNeedsNoLargeBuffer(t *testing.T) {
	t.Parallel()
	p := start(t, Config{Servers: natsserver.Start(t, natsd.Options{MaxPayload: 8 << 20}).ClientURL()})
	data := make([]byte, 8<<20)
	rand.Read(data)
	for _, free := range []int64{maxBuffers, 0} {
		p.buffers.used.Store(maxBuffers - free)
		nc := connect(t, p.url)
		sub := subscribe(t, nc, "a")
		testenv.Must(t, nc.Publish("a", data))
		if !bytes.Equal(receive(t, sub), data) {
			t.Error("the message has changed")
		}
		if taken := p.buffers.used.Load() - (maxBuffers - free); taken > min(free+2*minBatch, 2*maxBatch) {
			t.Errorf("the session takes %d bytes, with %d free", taken, free)
		}
		nc.Close()
		testenv.Eventually(t, "free memory", func() bool { return p.buffers.used.Load() == maxBuffers-free })
	}
}

func TestLongControlLinesShareAReserve(t *testing.T) {
	t.Parallel()
	s := natsserver.Start(t, natsd.Options{MaxControlLine: maxLine})
	p := start(t, Config{Servers: s.ClientURL()})
	const full = maxBuffers + lineReserve
	subject := strings.Repeat("a", maxLine*3/4)

	p.buffers.used.Store(full - 2*maxLine) // for one line in each direction
	for range 5 {
		c := login(t, p.url, "SUB "+subject+" 1\r\n"+pub(subject, 0))
		answerPings(c)
		testenv.Eventually(t, "free memory after the lines", func() bool { return p.buffers.used.Load() == full-2*maxLine })
		c.Close()
	}

	p.buffers.used.Store(full)
	nc := connect(t, p.url)
	wantEcho(t, nc)
	subscribe(t, nc, "long.>")
	for _, publisher := range []*nats.Conn{nc, connect(t, s.ClientURL())} {
		testenv.Must(t, publisher.Publish("long."+subject, nil))
		if e := p.awaitReconnect(t); !errors.Is(e.Loss.Err, errNoMemory) {
			t.Errorf("resumed after %v", e.Loss)
		}
	}
	if (failedLogin{loss: lossOf(errNoMemory, "")}).blamesServer() {
		t.Error("the proxy's limit counts against the server")
	}
}
