package natsprivate

import (
	"bytes"
	"reflect"
	"sync"

	"github.com/nats-io/nats.go"
)

// Flush identifies one call of nats.Conn.Flush: it is the channel on which that waits for its PONG.
type Flush chan struct{}

// Flushes shows the PINGs for which nats.go expects a PONG. Its methods need no reflection, so they
// are cheap enough for each read and write.
type Flushes struct {
	mu     *sync.RWMutex
	pongs  *[]chan struct{} // nil, and not only empty, if nats.go has given up waiting
	buffer *[]byte
}

// FlushesOf returns nil if the fields cannot be read. nats.go must have connected.
func FlushesOf(nc *nats.Conn) *Flushes {
	f := &Flushes{
		mu:     field[sync.RWMutex](reflect.ValueOf(nc), "mu"),
		pongs:  field[[]chan struct{}](reflect.ValueOf(nc), "pongs"),
		buffer: writeBuffer(nc),
	}
	if f.mu == nil || f.pongs == nil || f.buffer == nil {
		return nil
	}
	return f
}

// LatestLocked returns the Flush of the last unanswered PING, or nil. nats.go must hold its lock,
// or be closed.
func (f *Flushes) LatestLocked() Flush {
	if n := len(*f.pongs); n > 0 {
		return (*f.pongs)[n-1]
	}
	return nil
}

// IsWritingPingLocked reports whether the write buffer ends like a PING. A payload can do that, too.
func (f *Flushes) IsWritingPingLocked() bool { return bytes.HasSuffix(*f.buffer, []byte("PING\r\n")) }

// AreAnswered reports whether each PING has got its PONG. It returns false if nats.go holds its lock.
func (f *Flushes) AreAnswered() bool {
	isLocked := f.mu.TryRLock()
	if !isLocked {
		return false
	}
	defer f.mu.RUnlock()
	return *f.pongs != nil && len(*f.pongs) == 0
}
