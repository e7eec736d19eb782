package takeback

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"vigil/internal/failover"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(64) // they wait for TCP's timers
	m.Run()
}

// link is a TCP connection with a Log at the client.
type link struct {
	*Log
	t              *testing.T
	client, server *net.TCPConn
	sent           atomic.Int64
}

func newLink(t *testing.T, unacknowledged bool) *link {
	listener := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close()
	l := &link{t: t, client: testenv.MustGet[net.Conn](t)(net.Dial("tcp", listener.Addr().String())).(*net.TCPConn)}
	l.server = testenv.MustGet[net.Conn](t)(listener.Accept()).(*net.TCPConn)
	t.Cleanup(func() { l.client.Close(); l.server.Close() })
	if l.Log = NewLog(l.client, &l.sent, unacknowledged); l.Log == nil {
		t.Skip("UNSUPPORTED: the kernel has no TCP_INFO")
	}
	return l
}

func (l *link) write(ops []byte) {
	n, err := l.client.Write(ops)
	if err != nil {
		l.t.Fatal(err)
	}
	l.Add(ops, l.sent.Add(int64(n))-int64(n))
}

func (l *link) isUnanswered() (is bool) {
	_ = l.socket.raw.Control(func(fd uintptr) { is = failover.ReadTCP(int(fd)).IsUnanswered() })
	return is
}

// setCut makes c drop all packets that arrive, or ends that.
func (l *link) setCut(c *net.TCPConn, isCut bool) {
	filter := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: 1 << 30} // the number of bytes to accept
	if isCut {
		filter.K = 0
	}
	raw, _ := c.SyscallConn()
	_ = raw.Control(func(fd uintptr) { // Stop may have closed it
		testenv.NeedPrivilege(l.t, unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &filter}))
	})
}

// The cut heals at the worst moment: acknowledgements arrive while Stop runs.
func TestServerNeverGetsWhatIsTakenBack(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			rng, l := rand.New(rand.NewPCG(seed, 1)), newLink(t, false)
			cut := []*net.TCPConn{l.server, l.client}[seed%2] // data or acknowledgements
			var all []byte
			for i, cutAt := 0, rng.IntN(20); i < 100; i++ {
				l.setCut(cut, i >= cutAt)
				if i == 50 { // until then, a tail loss probe can send all: segments on loopback are large
					testenv.Eventually(t, "a retransmission", l.isUnanswered)
				}
				op := wire.AppendPub(nil, fmt.Sprint(i), "", make([]byte, rng.IntN(600)))
				l.write(op)
				all = append(all, op...)
			}
			var healing sync.WaitGroup
			isRace := seed%4 >= 2
			if isRace {
				l.setCut(cut, false)
				healing.Go(func() { _, _ = l.server.Write([]byte(wire.PingLine)) })
			}
			l.Stop()
			healing.Wait()
			taken, count, err := l.Take()
			testenv.Must(t, err)
			l.setCut(cut, false)
			_, _ = l.server.Write([]byte(wire.PingLine))
			_ = l.server.SetReadDeadline(time.Now().Add(time.Duration(rng.IntN(1000)) * time.Millisecond))
			got, _ := io.ReadAll(l.server)

			if count.Messages < 50 && !isRace || !bytes.HasSuffix(all, taken) {
				t.Fatalf("took %v back, want at least the last 50", count)
			}
			if first, _ := Operation(taken); first > 0 && len(got) >= len(all)-len(taken)+first {
				t.Errorf("the server has %d of %d bytes, but %d were taken back", len(got), len(all), len(taken))
			}
		})
	}
}

// This test needs no privilege: the server's full buffer keeps the data in our kernel. The server's reads let more of it
// leave while Stop runs.
func TestEachMessageHasLeftOrIsTakenBack(t *testing.T) {
	for range 30 {
		l := newLink(t, false)
		op := wire.AppendPub(nil, "s", "", make([]byte, 1000))
		sent := 0
		for queued := int64(0); queued < 100<<10; queued, _ = l.socket.queued() {
			l.write(op)
			sent++
		}
		received := make(chan int)
		go func() {
			got, _ := io.ReadAll(l.server)
			received <- len(got) / len(op)
		}()
		l.Stop()
		_, count, err := l.Take()
		testenv.Must(t, err)
		if arrived := testenv.Await(t, "the reset", received); arrived+int(count.Messages) != sent {
			t.Fatalf("of %d messages, %d have arrived and %d were taken back", sent, arrived, count.Messages)
		}
	}
}

func TestUnacknowledged(t *testing.T) {
	t.Parallel()
	l := newLink(t, true)
	l.write(wire.AppendPub(nil, "before", "", nil))
	testenv.Eventually(t, "the acknowledgement", func() bool { n, _ := l.socket.queued(); return n == 0 })
	l.setCut(l.server, true)
	want := wire.AppendPub(nil, "after", "", nil)
	l.write(append([]byte(wire.PingLine), want...))
	l.Stop()
	if got, count, err := l.Take(); !bytes.Equal(got, want) || count.Messages != 1 {
		t.Errorf("took %q back (%v, %v), want %q", got, count, err, want)
	}
}

func TestLogAllocatesNothingAndShrinks(t *testing.T) {
	testenv.NeedAll(t)
	l := newLink(t, false)
	op, buf := wire.AppendPub(nil, "s", "", make([]byte, 1000)), make([]byte, 2000)
	allocs := testing.AllocsPerRun(2000, func() {
		l.write(op)
		_, _ = io.ReadFull(l.server, buf[:len(op)])
	})
	if allocs > 0 || len(l.blocks) > 1 {
		t.Errorf("%v allocations for a write, %d blocks are left", allocs, len(l.blocks))
	}
}

// Below a wrapper, the kernel may count other bytes, such as those of TLS.
func TestNoLogForAWrapper(t *testing.T) {
	l := newLink(t, false)
	if NewLog(struct{ *net.TCPConn }{l.client}, &l.sent, false) != nil {
		t.Error("a wrapper has a Log")
	}
}
