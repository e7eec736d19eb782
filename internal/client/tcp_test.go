package client

import (
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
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
			if p.rate > 0 { // little room: its window is soon closed, however busy the machine is
				nc.(*net.TCPConn).SetReadBuffer(64 << 10)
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
		space := buf[end:]
		if p.rate > 0 { // the sleep after a large read would look like a hang
			space = space[:16<<10]
		}
		n, err := nc.Read(space)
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
