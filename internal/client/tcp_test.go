package client

import (
	"context"
	"crypto/tls"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/pki"
	"vigil/internal/wire"
)

// tcpPeer listens on a real socket, and answers PINGs until deaf is closed. After that, it either reads and sends
// nothing, like the kernel of a stopped process, or it does not even read.
type tcpPeer struct {
	l     net.Listener
	deaf  chan struct{}
	reads bool         // when deaf
	rate  int          // bytes per second that it reads, 0 for no limit
	tls   *tls.Config  // nil for plain text
	came  atomic.Int64 // bytes
	wg    sync.WaitGroup
	conns []net.Conn // of the accepting goroutine until wg
}

func newTCPPeer(t testing.TB, reads bool, under *tls.Config) *tcpPeer {
	return startTCPPeer(t, &tcpPeer{reads: reads, tls: under})
}

func startTCPPeer(t testing.TB, p *tcpPeer) *tcpPeer {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p.l, p.deaf = l, make(chan struct{})
	p.wg.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				break
			}
			switch { // little room: its window is soon closed, however busy the machine is
			case p.rate > 0:
				nc.(*net.TCPConn).SetReadBuffer(64 << 10)
			case !p.reads:
				nc.(*net.TCPConn).SetReadBuffer(4 << 10)
			}
			p.conns = append(p.conns, nc)
			p.wg.Go(func() { p.serve(nc) })
		}
		for _, nc := range p.conns {
			nc.Close()
		}
	})
	t.Cleanup(func() { l.Close(); p.wg.Wait() })
	return p
}

func (p *tcpPeer) url() string { return "nats://" + p.l.Addr().String() }

func (p *tcpPeer) serve(nc net.Conn) {
	info := wire.InfoLine{ServerID: "N", Version: "2.15.2", Proto: 1, Headers: true, MaxPayload: 1 << 20, TLSRequired: p.tls != nil}
	nc.Write(wire.AppendInfo(nil, &info))
	if p.tls != nil {
		nc = tls.Server(nc, p.tls) // shakes hands at the first Read
	}
	parser := wire.Parser{MaxPayload: 64 << 20}
	buf, end := make([]byte, 1<<20), 0
	var op wire.Op
	for {
		n, err := nc.Read(buf[end:])
		if err != nil {
			return
		}
		if p.rate > 0 {
			time.Sleep(time.Duration(n) * time.Second / time.Duration(p.rate)) // so that data waits in the kernel
		}
		p.came.Add(int64(n))
		select {
		case <-p.deaf:
			if !p.reads {
				return // the socket stays open, and is not read
			}
			end = 0
			continue
		default:
		}
		end += n
		at := 0
		for {
			n, err := parser.Next(buf[at:end], &op)
			if err != nil || n == 0 {
				break
			}
			at += n
			if op.Kind == wire.Ping {
				nc.Write([]byte(wire.PongLine))
			}
		}
		end = copy(buf, buf[at:end])
	}
}

func waitFor(t *testing.T, events <-chan connection.Event, kind connection.EventKind) connection.Event {
	t.Helper()
	timeout := time.After(testenv.Patience)
	for {
		select {
		case e := <-events:
			t.Log(e)
			if e.Kind == kind {
				return e
			}
		case <-timeout:
			t.Fatalf("no event %v", kind)
		}
	}
}

// TestCausesOnRealSockets checks the causes with the kernel's data for real sockets. The lab tests dropped packets.
func TestCausesOnRealSockets(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("TCP_INFO is looked at on Linux only")
	}
	for _, tc := range []struct {
		name    string
		reads   bool
		publish bool
		want    connection.Cause
		text    string
	}{
		{"frozen", true, false, connection.CauseFrozen, "stale connection, server process hangs (last data "},
		{"frozen while we publish", true, true, connection.CauseFrozen, "stale connection, server process hangs"},
		{"not reading", false, true, connection.CauseNotReading, "stale connection, server does not read (TCP zero window) (last data "},
		{"frozen, TLS", true, false, connection.CauseFrozen, "stale connection, server process hangs"},
		{"frozen while we publish, TLS", true, true, connection.CauseFrozen, "stale connection, server process hangs"},
		{"not reading, TLS", false, true, connection.CauseNotReading, "stale connection, server does not read (TCP zero window) (last data "},
	} {
		if testenv.IsLikeGVisor() {
			tc.want, tc.text = connection.CauseStale, "stale connection, server does not answer (last data "
		}
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			var under, trust *tls.Config
			if strings.HasSuffix(tc.name, "TLS") {
				ca := pki.New(t)
				under, trust = ca.Server("127.0.0.1"), ca.Client()
			}
			p := newTCPPeer(t, tc.reads, under)
			events := make(chan connection.Event, 1000)
			cl, err := Connect(t.Context(), p.url(), Config{
				TLS:       trust,
				Heartbeat: heartbeat.Within(time.Second),
				OnEvent:   func(e connection.Event) { events <- e },
			})
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			close(p.deaf)
			ctx, cancel := context.WithCancel(t.Context())
			var publisher sync.WaitGroup
			if tc.publish {
				publisher.Go(func() {
					for cl.Publish(ctx, "s", "", nil, make([]byte, 1000)) == nil {
					}
				})
			}
			lost := waitFor(t, events, connection.EventLost)
			cancel()
			publisher.Wait()
			if lost.Loss.Cause != tc.want ||
				!strings.HasPrefix(lost.Loss.Error(), tc.text) {
				t.Errorf("loss %v with %+v, want %v", lost.Loss, lost.Loss.TCP, tc.want)
			}
			seen, bound := lost.Loss.Evidence, heartbeat.Within(time.Second).Bound()
			if seen.Silence < bound {
				t.Errorf("verdict after %v, before the bound of %v", seen.Silence, bound)
			}
		})
	}
}

// A PING waits behind data that takes seconds to send. The client does not report a dead peer.
func TestUploadOnRealSockets(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	p := startTCPPeer(t, &tcpPeer{rate: 400_000})
	events := make(chan connection.Event, 1000)
	cl, err := Connect(t.Context(), p.url(), Config{Heartbeat: heartbeat.Within(time.Second), OnEvent: func(e connection.Event) { events <- e }})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	inKernel := int64(0)
	for data := make([]byte, 10_000); p.came.Load() < 600_000; {
		if err := cl.Publish(t.Context(), "s", "", nil, data); err != nil {
			t.Fatal(err)
		}
		inKernel = max(inKernel, cl.Status().Unconfirmed.Bytes)
	}
	if inKernel > 1<<20 {
		t.Errorf("%d bytes waited in the kernel, and each PING after them", inKernel)
	}
	if s := cl.Stats(); s.Losses > 0 {
		t.Errorf("the peer took all that it could, and %d connections were lost: %v", s.Losses, waitFor(t, events, connection.EventLost))
	}
}
