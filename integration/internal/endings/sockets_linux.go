package endings

import (
	"context"
	"net"
	"sync"
	"time"
)

// sockets dials for a program, and can close its connections.
type sockets struct {
	running  context.Context // ends with exit
	endDials context.CancelFunc

	mu   sync.Mutex
	open []net.Conn
}

func newSockets(ctx context.Context) *sockets {
	s := new(sockets)
	s.running, s.endDials = context.WithCancel(ctx)
	return s
}

// Dial makes sockets a nats.CustomDialer.
func (s *sockets) Dial(network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.running, 10*time.Second) // nats.go's Close may wait for a dial to a crashed host
	defer cancel()
	return s.dial(ctx, network, address)
}

func (s *sockets) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = append(s.open, conn)
	return conn, nil
}

func (s *sockets) closeAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conn := range s.open {
		conn.Close()
	}
	s.open = nil
}

// exit has the effect of the program's exit: a client cannot deliver its messages in the background.
func (s *sockets) exit() {
	s.endDials()
	s.closeAll()
}
