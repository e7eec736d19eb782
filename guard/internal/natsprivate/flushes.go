package natsprivate

import (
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
	status *nats.Status
}

// FlushesOf returns nil if the fields cannot be read. nats.go must have connected.
func FlushesOf(nc *nats.Conn) *Flushes {
	f := &Flushes{
		mu:     field[sync.RWMutex](reflect.ValueOf(nc), "mu"),
		pongs:  field[[]chan struct{}](reflect.ValueOf(nc), "pongs"),
		buffer: writeBuffer(nc),
		status: field[nats.Status](reflect.ValueOf(nc), "status"),
	}
	if f.mu == nil || f.pongs == nil || f.buffer == nil || f.status == nil {
		return nil
	}
	return f
}

// TryRLock takes nats.go's lock for reading, unless it would have to wait.
func (f *Flushes) TryRLock() bool { return f.mu.TryRLock() }

// RUnlock undoes TryRLock.
func (f *Flushes) RUnlock() { f.mu.RUnlock() }

// LatestLocked returns the Flush of the last unanswered PING, or nil.
func (f *Flushes) LatestLocked() Flush {
	if n := len(*f.pongs); n > 0 {
		return (*f.pongs)[n-1]
	}
	return nil
}

// UnansweredLocked counts the PINGs without a PONG. ok is false if nats.go has forgotten them.
func (f *Flushes) UnansweredLocked() (n int, ok bool) { return len(*f.pongs), *f.pongs != nil }

// IsWritingBufferLocked is false while nats.go writes its subscriptions or its reconnect buffer.
func (f *Flushes) IsWritingBufferLocked() bool { return len(*f.buffer) > 0 }

// IsClosedLocked is true from the last write of nats.Conn.Close.
func (f *Flushes) IsClosedLocked() bool { return *f.status == nats.CLOSED }

// ExpectPongsLocked returns a channel that gets a value when nats.go has read n more PONGs. The
// nats.Conn must be closed. Its reader still runs then, until a read fails.
func (f *Flushes) ExpectPongsLocked(n int) <-chan struct{} {
	last := make(chan struct{}, 1)
	*f.pongs = append(make([]chan struct{}, n-1), last)
	return last
}
