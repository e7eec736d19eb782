package outbox

import (
	"bytes"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
)

// fakeStream is a transport that takes as many bytes as the test allows.
type fakeStream struct {
	mu      sync.Mutex
	changed sync.Cond
	got     bytes.Buffer
	room    int  // bytes that it takes before it would block; -1 means no limit
	moody   bool // takes a random part of each write
	closed  bool
	failing error
	rig     *outboxRig // its writable is called
	asked   atomic.Bool
	// spawn starts a goroutine for writing, as for a transport.Plain. It is nil for a
	// stream that calls writable.
	spawn func(func())
}

func newFakeStream(room int) *fakeStream {
	f := &fakeStream{room: room}
	f.changed.L = &f.mu
	return f
}

// take is called with mu held.
func (f *fakeStream) take(p []byte) int {
	n := len(p)
	if f.room >= 0 {
		n = min(n, f.room)
		f.room -= n
	}
	if f.moody && n > 0 {
		n = rand.IntN(n + 1)
	}
	f.got.Write(p[:n])
	return n
}

func (f *fakeStream) TryWrite(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failing != nil {
		return 0, f.failing
	}
	return f.take(p), nil
}

func (f *fakeStream) write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for {
		switch n := f.take(p); {
		case f.failing != nil:
			return 0, f.failing
		case n > 0:
			return n, nil
		case f.closed:
			return 0, net.ErrClosed
		case f.moody:
		default:
			f.changed.Wait()
		}
	}
}

// allow lets the stream take n more bytes.
func (f *fakeStream) allow(n int) {
	f.mu.Lock()
	f.room += n
	f.mu.Unlock()
	f.changed.Broadcast()
	if f.asked.Swap(false) {
		f.rig.OnWritable()
	}
}

func (f *fakeStream) CallWritable(now bool) {
	if f.spawn != nil {
		f.spawn(func() { f.rig.ResumeWriting(f.write) })
		return
	}
	f.asked.Store(true)
	f.mu.Lock()
	defer f.mu.Unlock()
	if now || f.moody || f.room > 0 {
		f.rig.writers.Go(f.rig.OnWritable)
	}
}

func (f *fakeStream) close() error {
	f.mu.Lock()
	f.closed = true
	f.mu.Unlock()
	f.changed.Broadcast()
	return nil
}

func (f *fakeStream) text() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.got.String()
}

// outboxRig is an outbox that writes to a fakeStream.
type outboxRig struct {
	*Queue
	stream  *fakeStream
	writers sync.WaitGroup
	ended   chan closing.Reason
}

// newOutboxRig makes an outbox for a stream that calls writable when it can take output,
// like a socket, or with calls false for one that a goroutine writes to.
func newOutboxRig(calls bool, room, limit int) *outboxRig {
	r := &outboxRig{stream: newFakeStream(room), ended: make(chan closing.Reason, 10)}
	r.Queue = &Queue{
		conn:      r.stream,
		limit:     limit,
		highWater: highWaterOf(limit),
		deadline:  10 * time.Second,
		onClose: func(reason closing.Reason) {
			r.ended <- reason
			if reason != closing.Finished {
				_ = r.stream.close()
			}
		},
	}
	if r.stream.rig = r; !calls {
		r.stream.spawn = r.writers.Go
	}
	return r
}

// bothForms runs a test in virtual time for both kinds of transport.
func bothForms(t *testing.T, test func(t *testing.T, calls bool)) {
	for name, calls := range map[string]bool{"writer goroutine": false, "called": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, calls) })
		})
	}
}

func (r *outboxRig) put(text string) bool {
	return r.Send(append(mem.Get(len(text)), text...))
}

// empty reports whether the outbox holds no memory.
func (r *outboxRig) empty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.queue) == 0 && r.pending == 0 && r.sent == 0 && r.inline[0] == nil && r.inline[1] == nil
}
