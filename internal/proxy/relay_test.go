package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/failover/liveness"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// stubConn reads from in, at most nextRead bytes at a time, and writes to out.
type stubConn struct {
	net.Conn
	in       []byte
	nextRead func() int
	out      io.Writer
}

func (c *stubConn) Read(b []byte) (int, error) {
	if len(c.in) == 0 {
		return 0, io.EOF
	}
	n := copy(b[:min(len(b), c.nextRead())], c.in)
	c.in = c.in[n:]
	return n, nil
}

func (c *stubConn) Write(b []byte) (int, error) { return c.out.Write(b) }
func (c *stubConn) LocalAddr() net.Addr         { return new(net.TCPAddr) }
func (c *stubConn) RemoteAddr() net.Addr        { return new(net.TCPAddr) }

func unlimited() int { return 1 << 30 }

func stubRelay(side wire.Side, from *stubConn, out io.Writer) *relay {
	r := newRelay(newPeer(from), side, &budget{limit: maxBuffers})
	r.to, r.onSend = newPeer(&stubConn{out: out}), func(connection.Tally, error) {}
	return r
}

// drain relays until there is an error.
func drain(r *relay) (err error) {
	for err == nil {
		_, err = r.next()
	}
	return err
}

// randomStream returns operations, and what a relay must make of them. It adds a PING to pings for each PONG.
func randomStream(random *rand.Rand, side wire.Side, pings *pingList) (stream, want string) {
	others := []string{"PING\r\n", "ping\n", "PING 7\r\n", "+OK\r\n", "-ERR 'x'\r\n", "INFO {}\r\n", "PING " + strings.Repeat("y", 100) + "\r\n"}
	verb, sid := "MSG", " 1"
	if side == wire.FromClient {
		others, verb, sid = append(others, "SUB a 1\r\n", "UNSUB 1\r\n", hello), "PUB", ""
	}
	var all, kept strings.Builder
	for range random.IntN(40) {
		payload := strings.Repeat("PONG\r\n", random.IntN(1<<random.IntN(12)))
		op, isOwn := others[random.IntN(len(others))], false
		switch random.IntN(5) {
		case 0:
			op = fmt.Sprintf("%s a%s %d\r\n%s\r\n", verb, sid, len(payload), payload)
		case 1:
			op = fmt.Sprintf("H%s a%s b 12 %d\r\nNATS/1.0\r\n\r\n%s\r\n", verb, sid, 12+len(payload), payload)
		case 2:
			op = fmt.Sprintf("PONG %d\r\n", all.Len()) // shows which PONG is kept
			pings.addRelayed(1, connection.Tally{})
		case 3:
			op, isOwn = "PONG\r\n", true
			pings.addOwn(&ownPing{answered: make(chan struct{})})
		}
		all.WriteString(op)
		if !isOwn {
			kept.WriteString(op)
		}
	}
	return all.String(), kept.String()
}

func TestRelayRemovesOnlyItsOwnPongs(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Pick[uint64](100, 100, 2000) {
		random, side := rand.New(rand.NewPCG(seed, 0)), wire.Side(seed%2)
		longest := 1 << random.IntN(16)
		from, out := &stubConn{nextRead: func() int { return 1 + random.IntN(longest) }}, new(strings.Builder)
		r := stubRelay(side, from, out)
		r.memory.limit = int64(seed/2%2) * maxBuffers // without memory, many messages pass in pieces
		stream, want := randomStream(random, side, &r.from.pings)
		from.in = []byte(stream)
		if err := drain(r); err != io.EOF || out.String() != want || len(r.from.pings.own) > 0 {
			t.Fatalf("seed %d: %v, %d PINGs unanswered, relayed\n%.500q, want\n%.500q", seed, err, len(r.from.pings.own), out, want)
		}
		if want := strings.Count(strings.ToUpper(want), "PING"); r.to.pings.written != int64(want) {
			t.Fatalf("seed %d: %d PINGs counted, want %d", seed, r.to.pings.written, want)
		}
	}
}

// FuzzRelay checks that the output does not depend on the sizes of the reads, also for input that is not valid.
func FuzzRelay(f *testing.F) {
	for seed := range uint64(8) {
		stream, _ := randomStream(rand.New(rand.NewPCG(seed, 1)), wire.Side(seed%2), new(pingList))
		f.Add([]byte(stream[:min(len(stream), 300)]), seed)
	}
	f.Add([]byte("PONG\r\nPUB a 1\r\nxy\r\n"), uint64(0))
	f.Fuzz(func(t *testing.T, stream []byte, seed uint64) {
		run := func(nextRead func() int) (string, error) {
			out := new(strings.Builder)
			r := stubRelay(wire.Side(seed%2), &stubConn{in: stream, nextRead: nextRead}, out)
			r.from.pings.addRelayed(int(seed/2%2), connection.Tally{})
			r.from.pings.addOwn(&ownPing{answered: make(chan struct{})})
			err := drain(r)
			return out.String(), err
		}
		random := rand.New(rand.NewPCG(seed, 2))
		want, wantErr := run(unlimited)
		got, err := run(func() int { return 1 + random.IntN(9) })
		if got != want || err != wantErr {
			t.Fatalf("in pieces %q, %v; at once %q, %v", got, err, want, wantErr)
		}
	})
}

func TestRelayAllocatesNothing(t *testing.T) {
	testenv.NeedAll(t)
	stream := []byte(strings.Repeat(msg(128), 5000) + msg(1<<20) + "PING\r\n")
	from := &stubConn{in: stream, nextRead: func() int { return 10_000 }}
	r := stubRelay(wire.FromBroker, from, io.Discard)
	allocations := testing.AllocsPerRun(20, func() {
		from.in = stream
		if _, err := r.next(); err != nil {
			t.Fatal(err)
		}
	})
	if allocations != 0 {
		t.Errorf("%v allocations for 5,000 messages", allocations)
	}
}

func TestBufferGrowsAndShrinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from := &stubConn{nextRead: unlimited}
		r := stubRelay(wire.FromBroker, from, io.Discard)
		sizeAfter := func(stream string) int {
			from.in = []byte(stream)
			if err := drain(r); err != io.EOF {
				t.Fatal(err)
			}
			return cap(r.buf)
		}
		if size := sizeAfter(strings.Repeat(msg(128), 20_000)); size != maxBatch {
			t.Errorf("%d bytes for small messages, want %d", size, maxBatch)
		}
		large := sizeAfter(msg(3 << 20))
		if size := sizeAfter("PING\r\n"); size != large || size != maxBatch {
			t.Errorf("%d bytes soon after a large message, which needed %d", size, large)
		}
		time.Sleep(shrinkAfter + time.Second)
		if size := sizeAfter("PING\r\n"); size != minBatch || r.memory.used.Load() != 0 {
			t.Errorf("%d bytes in the end, want %d; %d are reserved", size, minBatch, r.memory.used.Load())
		}
	})
}

// slowWriter lets other goroutines run in the middle of each write.
type slowWriter struct {
	bytes.Buffer
	midway func()
}

func (w *slowWriter) Write(b []byte) (int, error) {
	w.Buffer.Write(b[:len(b)/2])
	if !bytes.Equal(b, pingLine) {
		w.midway()
	}
	w.Buffer.Write(b[len(b)/2:])
	return len(b), nil
}

func TestPingNeverLandsInAMessage(t *testing.T) {
	t.Parallel()
	stream, out := pub("a", 8<<20)+pub("b", 100), new(slowWriter)
	r := stubRelay(wire.FromClient, &stubConn{in: []byte(stream), nextRead: unlimited}, out)
	out.midway = func() {
		r.to.ping()
		// Lets the PING's goroutine run. It waits for a lock, which synctest.Wait cannot see.
		time.Sleep(10 * time.Microsecond)
	}
	if err := drain(r); err != io.EOF {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the write of the PING", func() bool { return !r.to.hasWaitingPing() })
	r.to.closeWrite()
	rest, hasMessage := strings.CutPrefix(out.String(), pub("a", 8<<20))
	if !hasMessage || !strings.Contains(rest, "PING") || strings.ReplaceAll(rest, "PING\r\n", "") != pub("b", 100) {
		t.Errorf("the messages were changed, or the PING is missing; after the first: %.300q", rest)
	}
}

// hasWaitingPing reports whether a PING waits for its write.
func (p *peer) hasWaitingPing() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiting != nil
}

func TestPongWithoutPingIsRelayed(t *testing.T) {
	var l pingList
	own := new(ownPing)
	first := l.answer()
	l.addOwn(own)
	if second := l.answer(); first != nil || second != own {
		t.Errorf("answers %v and %v, want none and then the proxy's PING", first, second)
	}
}

// The watcher must know of a PING that waits for its write, also behind one that is written.
func TestUnwrittenPingIsAFact(t *testing.T) {
	written, unwritten := &ownPing{end: 1000}, &ownPing{end: liveness.NotWritten}
	for name, tc := range map[string]struct {
		listed  []*ownPing
		waiting *ownPing
		want    bool
	}{
		"none":                     {},
		"written":                  {listed: []*ownPing{written}},
		"requested":                {waiting: unwritten, want: true},
		"requested behind another": {listed: []*ownPing{written}, waiting: unwritten, want: true},
		"its write has begun":      {listed: []*ownPing{written, unwritten}, want: true},
	} {
		l := pingList{own: tc.listed}
		var facts liveness.Pings
		l.describe(&facts, tc.waiting)
		if facts.IsWaiting != tc.want {
			t.Errorf("%s: IsWaiting is %v", name, facts.IsWaiting)
		}
	}
}

type failingWriter struct{ writes int }

func (w *failingWriter) Write([]byte) (int, error) {
	w.writes++
	return 1, errors.New("cut")
}

func TestNothingFollowsACutWrite(t *testing.T) {
	out := new(failingWriter)
	r := stubRelay(wire.FromClient, &stubConn{in: []byte(strings.Repeat(pub("a", 10), 5)), nextRead: func() int { return 20 }}, out)
	if err := drain(r); err != io.EOF || out.writes != 1 {
		t.Errorf("%v after %d writes, want all input read, and one write", err, out.writes)
	}
}
