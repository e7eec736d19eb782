package subscriber

import (
	"context"
	"iter"
	"sync"
)

// connSignal lets goroutines that read streams wait for a connection, and for its loss. It has two
// channels: connected is closed while the client is connected, and lost is closed when that
// connection is lost. For the next connection, both are replaced.
type connSignal struct {
	mu sync.Mutex

	// Guarded by mu.
	connected chan struct{}
	lost      chan struct{}
}

// channels returns the current channels. Call it again when lost is closed.
func (c *connSignal) channels() (connected, lost <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.connected, c.lost
}

// follow is the goroutine that updates the channels.
func (c *connSignal) follow(events iter.Seq[Event]) {
	for e := range events {
		switch e.Kind {
		case EventLost:
			c.markLost()
		case EventConnected, EventResumed:
			c.markLost() // the EventLost may have been dropped
			c.markConnected()
		}
	}
}

// markConnected records that the client is connected.
func (c *connSignal) markConnected() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !isClosed(c.connected) {
		close(c.connected)
	}
}

// markLost records the end of the connection, if there is one.
func (c *connSignal) markLost() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if isClosed(c.connected) {
		close(c.lost)
		c.connected = make(chan struct{})
		c.lost = make(chan struct{})
	}
}

// startConnSignal returns the Subscriber's connSignal. The first call starts it.
func (s *Subscriber) startConnSignal() *connSignal {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.connSignal != nil {
		return s.connSignal
	}
	s.connSignal = &connSignal{connected: make(chan struct{}), lost: make(chan struct{})}
	if s.closed {
		return s.connSignal
	}
	events := s.client.Events(context.Background())
	if s.client.Connected() {
		s.connSignal.markConnected()
	}
	// Owned by the Subscriber. Ends after EventClosed; Close waits for it.
	s.feeders.Go(func() { s.connSignal.follow(events) })
	return s.connSignal
}
