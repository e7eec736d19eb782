package client

import (
	"bytes"
	"fmt"
	"net"
	"sync"
	"testing"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// slowPeer reads one message on its first connection, and then waits until read is closed. After some more messages it
// resets the connection. On the second one it reads everything.
type slowPeer struct {
	read  chan struct{}
	most  int      // messages that it reads on the first connection
	first []string // the payloads that came on the first connection
	then  chan string
}

func (p *slowPeer) serve(l net.Listener) {
	for n := 1; ; n++ {
		nc, err := l.Accept()
		if err != nil {
			return
		}
		nc.Write(wire.AppendInfo(nil, &wire.InfoLine{ServerID: "N", Version: "2.15.2", Proto: 1, Headers: true, MaxPayload: 1 << 20}))
		p.talk(nc, n == 1)
		nc.(*net.TCPConn).SetLinger(0)
		nc.Close()
	}
}

func (p *slowPeer) talk(nc net.Conn, first bool) {
	parser := wire.Parser{MaxPayload: 1 << 20}
	buf, end := make([]byte, 64<<10), 0
	var op wire.Op
	for {
		if len(p.first) > 0 && first {
			<-p.read
		}
		n, err := nc.Read(buf[end:])
		if err != nil {
			return
		}
		end += n
		at := 0
		for {
			n, err := parser.Next(buf[at:end], &op)
			if err != nil || n == 0 {
				break
			}
			at += n
			switch {
			case op.Kind == wire.Ping:
				nc.Write([]byte(wire.PongLine))
			case op.Kind == wire.Pub && first:
				p.first = append(p.first, string(bytes.TrimSpace(op.Payload())))
				if len(p.first) == p.most {
					return
				}
			case op.Kind == wire.Pub:
				p.then <- string(bytes.TrimSpace(op.Payload()))
			}
		}
		end = copy(buf, buf[at:end])
	}
}

// Publishers that have waited because the socket's buffer was full, and lose the connection meanwhile, keep their
// order. A message that does not arrive was reported as unconfirmed.
func TestOrderWithAFullSocketAndALoss(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	const publishers, each, size = 3, 6000, 1000
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &slowPeer{read: make(chan struct{}), most: publishers * each / 3, then: make(chan string, publishers*each)}
	var peer, publishing sync.WaitGroup
	peer.Go(func() { p.serve(listener) })
	var full sync.Once
	defer peer.Wait()
	defer listener.Close()
	defer full.Do(func() { close(p.read) })
	defer publishing.Wait()
	events := make(chan connection.Event, 1000)
	l, err := Connect(t.Context(), "nats://"+listener.Addr().String(), Config{
		Heartbeat: heartbeat.Relaxed(), AttemptTimeout: testenv.Patience,
		AwayBuffer: 2 * publishers * each * size, OnEvent: func(e connection.Event) { events <- e },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for k := range publishers {
		publishing.Go(func() {
			data := bytes.Repeat([]byte(" "), size)
			for i := 0; i < each; {
				copy(data, fmt.Sprintf("%d %5d", k, i))
				room, err := l.Offer("s", "", nil, data, nil)
				switch {
				case err != nil:
					t.Error(err)
					return
				case room == nil:
					i++
				default:
					full.Do(func() { close(p.read) })
					<-room
				}
			}
		})
	}
	lost := waitFor(t, events, connection.EventLost)
	publishing.Wait()
	var next [publishers]int // the number of the message that each publisher's next one must have
	came := func(payload string) (k, i int) {
		if _, err := fmt.Sscan(payload, &k, &i); err != nil {
			t.Fatalf("%q: %v", payload, err)
		}
		return k, i
	}
	for _, payload := range p.first { // the peer has ended this connection
		if k, i := came(payload); i != next[k] {
			t.Fatalf("first connection: publisher %d: message %d came, want %d", k, i, next[k])
		}
		k, _ := came(payload)
		next[k]++
	}
	if err := l.Flush(t.Context()); err != nil { // so all messages of the second connection have arrived
		t.Fatal(err)
	}
	missing, again := int64(0), [publishers]bool{}
	for len(p.then) > 0 {
		k, i := came(<-p.then)
		if !again[k] {
			again[k] = true
			missing += int64(i - next[k])
			next[k] = i
		}
		if i != next[k] {
			t.Fatalf("second connection: publisher %d: message %d came, want %d", k, i, next[k])
		}
		next[k]++
	}
	for _, n := range next { // a publisher may have been done before the loss
		missing += int64(each - n)
	}
	if missing < 0 || missing > lost.Unconfirmed.Messages {
		t.Errorf("%d messages did not arrive, and %d were reported as unconfirmed", missing, lost.Unconfirmed.Messages)
	}
	t.Logf("%d did not arrive, %d unconfirmed", missing, lost.Unconfirmed.Messages)
}
