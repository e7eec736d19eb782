package client

import (
	"net"
	"sync/atomic"
	"time"
)

// pacedSocket makes fewer and larger reads while isOn is set. It is for a spare line that only brings copies. A wake-up
// costs far more CPU time than a message, and a copy that arrives after its original need not be held.
//
// Conn must be a plain socket. TLS and tunnels return one record at a time, so a short read does not show that the socket
// is empty.
type pacedSocket struct {
	net.Conn
	isOn *atomic.Bool

	// A round is the reads until the socket is empty.
	began    time.Time
	received int
	isOver   bool
}

const (
	// readInterval is the shortest time between two rounds. It is far below liveness.DoubtWithSecond.
	readInterval = 5 * time.Millisecond
	// largeRound is the size of a round after which the next one begins at once. So pacing never limits the rate.
	largeRound = 48 << 10
)

func (s *pacedSocket) Read(p []byte) (int, error) {
	if !s.isOn.Load() {
		return s.Conn.Read(p)
	}
	if s.isOver {
		if s.received < largeRound {
			time.Sleep(time.Until(s.began.Add(readInterval)))
		}
		s.began, s.received = time.Now(), 0
	}
	n, err := s.Conn.Read(p)
	s.received += n
	s.isOver = n < len(p)
	return n, err
}
