package natsprivate

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// fakeServer is the net.Conn of a connection in memory. It answers PINGs, and records all that
// nats.go writes. It ignores deadlines, so no timeout of nats.go ends it on a busy machine.
type fakeServer struct {
	nc *nats.Conn

	mu      sync.Mutex
	changed sync.Cond

	// Guarded by mu.
	toClient, fromClient bytes.Buffer
	isClosed             bool
}

func connectToFake() (*fakeServer, error) {
	const never = 365 * 24 * time.Hour
	s := &fakeServer{}
	s.changed.L = &s.mu
	s.send(`INFO {"headers":true,"max_payload":1024}` + "\r\n")
	nc, err := nats.Connect("",
		nats.InProcessServer(s),
		nats.NoReconnect(),
		nats.PingInterval(never),
		nats.DrainTimeout(never),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), // the default prints
	)
	if err != nil {
		return nil, fmt.Errorf("it cannot connect in memory: %w", err)
	}
	s.nc = nc
	return s, nil
}

func (s *fakeServer) send(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.toClient.WriteString(text)
	s.changed.Signal()
}

// awaitText reports whether nats.go writes text, or has done so.
func (s *fakeServer) awaitText(text string) bool {
	return eventually(func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return bytes.Contains(s.fromClient.Bytes(), []byte(text))
	})
}

func (s *fakeServer) Read(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.toClient.Len() == 0 {
		if s.isClosed {
			return 0, io.EOF
		}
		s.changed.Wait()
	}
	return s.toClient.Read(b)
}

func (s *fakeServer) Write(b []byte) (int, error) {
	for range bytes.Count(b, []byte("PING\r\n")) {
		s.send("PONG\r\n")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fromClient.Write(b)
}

func (s *fakeServer) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isClosed = true
	s.changed.Signal()
	return nil
}

func (s *fakeServer) InProcessConn() (net.Conn, error) { return s, nil }
func (s *fakeServer) LocalAddr() net.Addr              { return &net.UnixAddr{} }
func (s *fakeServer) RemoteAddr() net.Addr             { return &net.UnixAddr{} }
func (s *fakeServer) SetDeadline(time.Time) error      { return nil }
func (s *fakeServer) SetReadDeadline(time.Time) error  { return nil }
func (s *fakeServer) SetWriteDeadline(time.Time) error { return nil }
