package proxy

import (
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
)

func TestLaterInfoChangesMaxPayload(t *testing.T) {
	t.Parallel()
	s := startFake(t, "INFO {\"max_payload\":10}\r\n", nil)
	client, server := s.login(t, start(t, Config{Servers: s.url}))
	testenv.Must(t, server.Send("INFO {\"max_payload\":100}\r\n"))
	client.Exchange(t, "", "INFO")
	testenv.Must(t, client.Send(pub("a", 100)))
	server.Exchange(t, "", "PUB a 100")
}

func TestServerThatSendsGarbageIsLeft(t *testing.T) {
	t.Parallel()
	for _, garbage := range []string{"garbage\r\n", "INFO {\r\n"} {
		s := startFake(t, plainInfo, nil)
		p := start(t, Config{Servers: s.url})
		client, server := s.login(t, p)
		testenv.Must(t, server.Send(msg(1)+garbage))
		got := strings.ReplaceAll(readRest(t, client), "PING\r\n", "")
		if e := p.events.Next(t, connection.EventLost); got != msg(1) || e.Loss.Cause != connection.CauseProtocol {
			t.Errorf("%v; the client got %q", e, got)
		}
	}
}

// readSlowly reads until the connection ends, and returns the number of payload bytes.
func readSlowly(c *rawconn.Conn, pause time.Duration) (n int) {
	for line, err := c.Line(); err == nil; line, err = c.Line() {
		if line[0] == 'x' {
			n += len(line) - 2
			time.Sleep(pause) // paces the reader, so that data waits in the kernel
		}
	}
	return n
}

// The program ends while its kernel still has messages. A PING would make that kernel discard them.
func TestClientThatEndsWithoutFlushLosesNothing(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for _, stops := range []bool{false, true} {
		t.Run(fmt.Sprint("the proxy stops=", stops), func(t *testing.T) {
			t.Parallel()
			s := startFake(t, plainInfo, nil)
			p := start(t, Config{Servers: s.url})
			const count, size = 100, 64 << 10
			data := strings.Repeat(pub("a", size), count)
			client, server := s.login(t, p)
			inBackground(func() { countLines(client, "") })
			inBackground(func() {
				_ = client.Send(data)
				client.Close()
				if stops {
					_ = p.stop()
				}
			})
			if n := readSlowly(server, 25*time.Millisecond); n != count*size {
				t.Errorf("%d of %d bytes have arrived", n, count*size)
			}
			server.Close()
		})
	}
}

func heapSize() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestSlowClientSlowsOnlyItself(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
		_, slowServer := s.login(t, p)
		client, server := s.login(t, p)
		chunk := strings.Repeat(msg(1000), 100)
		before := heapSize()
		var sent atomic.Int64
		inBackground(func() {
			for sent.Add(int64(len(chunk))) < 1<<30 && slowServer.Send(chunk) == nil {
			}
		})
		synctest.Wait() // all buffers are full
		if grown := heapSize() - before; grown > 4<<20 || sent.Load() > 4<<20 {
			t.Errorf("the heap has grown by %d bytes, and the proxy has read %d", grown, sent.Load())
		}
		testenv.Must(t, server.Send(msg(1)))
		client.Exchange(t, "", "MSG")
	})
}

func TestStopLetsQueuedDataLeave(t *testing.T) {
	t.Parallel()
	const size = 64 << 10
	run := func(t *testing.T, count int, pause time.Duration, upload bool) {
		s := startFake(t, plainInfo, nil)
		p := start(t, Config{Servers: s.url})
		client, server := s.login(t, p)
		p.awaitClients(t, 1)
		from, to, data := server, client, strings.Repeat(msg(size), count)
		if upload {
			from, to, data = client, server, strings.Repeat(pub("a", size), count)
		}
		inBackground(func() {
			_ = from.Send(data)
			countLines(from, "")
			from.Close()
		})
		testenv.MustGet[[]byte](t)(to.In.Peek(100))
		inBackground(func() { _ = p.stop() })
		n := readSlowly(to, pause)
		to.Close()
		if err := p.stop(); err != nil || n != count*size {
			t.Errorf("%d of %d bytes have arrived; %v", n, count*size, err)
		}
	}
	for _, upload := range []bool{false, true} {
		t.Run(fmt.Sprint("upload=", upload), func(t *testing.T) {
			t.Parallel()
			run(t, 150, testenv.Pick[time.Duration](3, 10, 100)*time.Millisecond, upload)
		})
	}
}

func TestDataAfterTheProxysFinLeavesOnASlowLink(t *testing.T) {
	testenv.NeedLong(t)
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url})
	client, server := s.login(t, p)
	p.awaitClients(t, 1)
	const count, size = 200, 64 << 10
	inBackground(func() { _ = p.stop() })
	inBackground(func() {
		countLines(client, "")
		_, _ = io.WriteString(client, strings.Repeat(pub("a", size), count))
		client.Close()
	})
	if n := readSlowly(server, 3*linger/2/count); n != count*size {
		t.Errorf("%d of %d bytes have arrived", n, count*size)
	}
	server.Close()
}
