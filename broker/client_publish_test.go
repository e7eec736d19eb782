package broker

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/mem"
	"vigil/internal/failover"
	"vigil/internal/testenv"
)

// discardStream is a transport that accepts and discards all output.
type discardStream struct{ taken int }

func (d *discardStream) TryWrite(p []byte) (int, error) {
	d.taken += len(p)
	return len(p), nil
}
func (d *discardStream) CallWritable(bool)              {}
func (d *discardStream) Interrupt()                     {}
func (d *discardStream) EndAfterInput()                 {}
func (d *discardStream) TLSState() *tls.ConnectionState { return nil }
func (d *discardStream) Drain(time.Time, int64)         {}
func (d *discardStream) CloseWrite() error              { return nil }
func (d *discardStream) Close() error                   { return nil }

// benchBroker returns a broker without listeners, for publishing.
func benchBroker() *Broker {
	return newBroker(Config{}.WithDefaults(), explicitFields{})
}

// discardClient returns a client of b that has sent input. Its output is discarded.
func discardClient(t testing.TB, b *Broker, id uint64, input string) *client {
	near, far := net.Pipe()
	t.Cleanup(func() {
		near.Close()
		far.Close()
	})
	c := newClient(b, id, near, TypeStandard)
	c.conn = &discardStream{}
	c.prepare()
	c.feed(t, input)
	return c
}

// feed handles input as if the client had just sent it.
func (c *client) feed(t testing.TB, input string) {
	room := c.in.Space(mem.ReadBuffer)
	c.in.Received(copy(room, input))
	if v := c.parse(); v != nil {
		t.Fatal(v)
	}
}

const quietConnect = "CONNECT {\"verbose\":false,\"pedantic\":false,\"headers\":true}\r\n"

// Publishing must not even allocate once for each batch: a batch is often one message.
func TestPublishAllocatesNothing(t *testing.T) {
	testenv.NeedAll(t)
	const batch = 100
	for _, shape := range []struct {
		name, unit, sub string
		subscribers     int
	}{
		{"nobody", "PUB a.b 5\r\nhello\r\n", "", 0},
		{"one", "PUB a.b 5\r\nhello\r\n", "SUB a.b 1\r\n", 1},
		{"ten, wildcard", "PUB a.b r 5\r\nhello\r\n", "SUB a.* 1\r\n", 10},
		{"queue group", "PUB a.b 5\r\nhello\r\n", "SUB a.> q 1\r\n", 4},
		{"headers", "HPUB a.b 12 17\r\nNATS/1.0\r\n\r\nhello\r\n", "SUB a.b 1\r\n", 2},
		{"with a flush", "PUB a.b 5\r\nhello\r\nPING\r\n", "SUB a.b 1\r\n", 1},
	} {
		t.Run(shape.name, func(t *testing.T) {
			b := benchBroker()
			var subs []*client
			for i := range shape.subscribers {
				subs = append(subs, discardClient(t, b, uint64(i+2), quietConnect+shape.sub))
			}
			pub := discardClient(t, b, 1, quietConnect)
			load := strings.Repeat(shape.unit, batch)
			before := 0
			for _, s := range subs {
				before -= s.conn.(*discardStream).taken
			}
			const runs = 200
			per := testing.AllocsPerRun(runs, func() { pub.feed(t, load) })
			// The garbage collector sometimes empties the buffer pools, but the average is rounded down.
			if !testenv.Race && per > 0 {
				t.Errorf("%.1f allocations per %d messages", per, batch)
			}
			taken := before
			for _, s := range subs {
				taken += s.conn.(*discardStream).taken
			}
			if shape.subscribers > 0 && taken < batch*runs*len("hello") {
				t.Errorf("only %d bytes were delivered", taken)
			}
		})
	}
}

// BenchmarkPublish measures the cost of a message without system calls.
func BenchmarkPublish(b *testing.B) {
	for _, subscribers := range []int{0, 1, 10, 100} {
		b.Run(fmt.Sprintf("to=%d", subscribers), func(b *testing.B) {
			broker := benchBroker()
			for i := range subscribers {
				discardClient(b, broker, uint64(i+2), quietConnect+"SUB a.b 1\r\n")
			}
			pub := discardClient(b, broker, 1, quietConnect)
			const batch = 100
			load := strings.Repeat("PUB a.b 16\r\n0123456789abcdef\r\n", batch)
			b.ReportAllocs()
			n := 0
			for b.Loop() {
				if n++; n%batch == 0 {
					pub.feed(b, load)
				}
			}
		})
	}
}

func (*discardStream) TCP() failover.TCP { return failover.TCP{} }
