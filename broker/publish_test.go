package broker

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/mem"
	"vigil/internal/testenv"
	"vigil/internal/wire"
)

// discardStream is a transport that accepts and discards all output.
type discardStream struct{ taken int }

func (d *discardStream) TryWrite(p []byte) (int, error) {
	d.taken += len(p)
	return len(p), nil
}
func (d *discardStream) CallWritable(bool) {}
func (d *discardStream) interrupt()        {}
func (d *discardStream) drain(time.Time)   {}
func (d *discardStream) closeWrite() error { return nil }
func (d *discardStream) close() error      { return nil }

// benchBroker returns a broker without listeners, for publishing.
func benchBroker() *Broker {
	return newBroker(Config{}.WithDefaults())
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

// The memory of a publisher's cached routes is limited, whether there are many routes or many
// subscribers.
func TestRouteCacheIsBounded(t *testing.T) {
	b := benchBroker()
	discardClient(t, b, 2, quietConnect+"SUB > 1\r\nSUB > 2\r\nSUB > 3\r\n")
	pub := discardClient(t, b, 1, quietConnect)
	for i := range 20_000 {
		pub.feed(t, fmt.Sprintf("PUB s.%d 0\r\n\r\n", i))
		if n := len(pub.publish.cache); n > maxCached/routeCost || pub.publish.cacheBytes > maxCached {
			t.Fatalf("%d routes with %d bytes are cached", n, pub.publish.cacheBytes)
		}
	}
	if len(pub.publish.cache) == 0 {
		t.Error("no route is cached")
	}
}

// The limit for staged output counts the capacity of the buffers, not only the bytes in them.
func TestStagedBuffersAreBounded(t *testing.T) {
	b := benchBroker()
	const subscribers = 1000
	for i := range subscribers {
		discardClient(t, b, uint64(i+2), quietConnect+fmt.Sprintf("SUB one.%d 1\r\nSUB all 2\r\n", i))
	}
	pub := discardClient(t, b, 1, quietConnect)
	for i := range subscribers { // so that each stage next begins with a large buffer
		pub.feed(t, fmt.Sprintf("PUB one.%d 16000\r\n%s\r\n", i, strings.Repeat("x", 16000)))
	}
	room := pub.in.Space(mem.ReadBuffer)
	pub.in.Received(copy(room, "PUB all 1\r\nx\r\n"))
	var op wire.Op
	if _, err := pub.parser.Next(pub.in.Unparsed(), &op); err != nil {
		t.Fatal(err)
	}
	pub.publish.route(&op)
	held := 0
	for _, s := range pub.publish.dirty {
		held += cap(s.buf)
	}
	if held > maxStaged {
		t.Errorf("%d bytes of buffers are staged, want at most %d", held, maxStaged)
	}
	pub.publish.flush()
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

// A publisher that hardly uses a subject twice stops caching routes. All subscribers still get
// their messages, and an UNSUB with a maximum is still exact.
func TestLookupsWithoutCache(t *testing.T) {
	b := benchBroker()
	sub := discardClient(t, b, 2, quietConnect+"SUB s.*.x 1\r\nSUB s.> q 2\r\n")
	pub := discardClient(t, b, 1, quietConnect+"SUB s.*.x 1\r\n")
	const messages = 20_000
	subject := 0
	publish := func(n int) {
		for range n {
			subject++
			pub.feed(t, fmt.Sprintf("PUB s.%d.x 0\r\n\r\n", subject))
		}
	}
	publish(messages)
	if pub.publish.uncachedLeft == 0 {
		t.Fatal("routes are still cached")
	}
	if n := sub.stats.outMsgs.Load(); n != 2*messages {
		t.Errorf("%d messages, want %d", n, 2*messages)
	}
	if n := pub.stats.outMsgs.Load(); n != messages {
		t.Errorf("its own subscription has %d messages, want %d", n, messages)
	}
	const more = 10
	sub.feed(t, fmt.Sprintf("UNSUB 1 %d\r\n", messages+more))
	pub.feed(t, fmt.Sprintf("UNSUB 1 %d\r\n", messages+more))
	publish(3 * more)
	if n := sub.stats.outMsgs.Load(); n != 2*messages+more+3*more {
		t.Errorf("%d messages after the UNSUB, want %d", n-2*messages, more+3*more)
	}
	if n := pub.stats.outMsgs.Load(); n != messages+more {
		t.Errorf("its own subscription has %d messages after the UNSUB, want %d", n-messages, more)
	}
	// When a subject is used again and again, routes are cached again.
	for range maxUncachedFactor * messages {
		pub.feed(t, "PUB kept 0\r\n\r\n")
		if pub.publish.uncachedLeft == 0 {
			break
		}
	}
	if pub.publish.cache["kept"] != nil {
		t.Error("the route was cached too early")
	}
	pub.feed(t, "PUB kept 0\r\n\r\n")
	if pub.publish.cache["kept"] == nil {
		t.Error("the route was not cached")
	}
}

// A publisher with a fixed order of subjects sees a new subscription, an UNSUB, and a change of the order.
func TestSubjectsInAFixedOrder(t *testing.T) {
	b := benchBroker()
	sub := discardClient(t, b, 2, quietConnect+"SUB a 1\r\nSUB c 3\r\n")
	pub := discardClient(t, b, 1, quietConnect)
	for _, step := range []struct {
		change, subjects string
		delivered        int64
	}{
		{"", "abcabcabcabc", 8},
		{"SUB b 2\r\n", "abcabcabcabc", 12},
		{"UNSUB 3\r\n", "abcabcabcabc", 8},
		{"", "acacacac", 4},
	} {
		if step.change != "" {
			sub.feed(t, step.change)
		}
		before := sub.stats.outMsgs.Load()
		for _, subject := range step.subjects {
			pub.feed(t, fmt.Sprintf("PUB %c 0\r\n\r\n", subject))
		}
		if n := sub.stats.outMsgs.Load() - before; n != step.delivered {
			t.Errorf("%q and then %s: %d messages, want %d", step.change, step.subjects, n, step.delivered)
		}
		if last := step.subjects[len(step.subjects)-1:]; pub.publish.cache[last].expectedNext([]byte("a")) == nil {
			t.Errorf("%s: a is not expected after %s", step.subjects, last)
		}
	}
}

// A small route must not keep a large one in memory after its replacement.
func TestLargeRouteIsNotExpected(t *testing.T) {
	b := benchBroker()
	for i := range 10 {
		discardClient(t, b, uint64(i+2), quietConnect+"SUB large 1\r\n")
	}
	pub := discardClient(t, b, 1, quietConnect)
	pub.feed(t, strings.Repeat("PUB small 0\r\n\r\nPUB large 0\r\n\r\n", 4))
	if pub.publish.cache["small"].next != nil {
		t.Error("the small route refers to the large one")
	}
}
