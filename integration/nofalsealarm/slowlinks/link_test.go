//go:build slow

package slowlinks

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"vigil/internal/base/wait"
)

// shape is the way in which a link is slow.
type shape struct {
	name  string
	rate  int           // bytes a second in each direction; 0 is no limit
	delay time.Duration // in each direction
	pause time.Duration // for this long, the far end reads and writes nothing, but its kernel acknowledges data
}

// link forwards connections to a server. It loses nothing. Its connections share its rate, as on a real link.
type link struct {
	// Fixed after construction.
	shape
	ctx        context.Context // ends the goroutines
	maxBytes   int             // if the link carries more, it calls onFlood
	onFlood    func()
	goroutines sync.WaitGroup

	hasMarker atomic.Bool // the link has delivered a linkMarker

	// Guarded by mu.
	mu         sync.Mutex
	carried    int          // bytes in both directions since begin
	pauseAfter int          // the value of carried at which the pause begins; 0 if none is planned
	pauseEnd   time.Time    // zero before the pause
	busyUntil  [2]time.Time // for each direction
}

// begin resets the count of bytes, and plans the pause.
func (l *link) begin(pauseAfter int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.carried, l.pauseAfter = 0, pauseAfter
}

// bytes returns the bytes that the link has carried since begin.
func (l *link) bytes() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.carried
}

// reserve counts n bytes, and returns the time at which the last of them has entered the link.
func (l *link) reserve(direction, n int) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.carried += n
	if l.carried > l.maxBytes {
		l.onFlood()
	}
	if l.pauseAfter > 0 && l.carried >= l.pauseAfter {
		l.pauseAfter, l.pauseEnd = 0, now.Add(l.pause)
	}
	if l.rate == 0 {
		return l.pauseEnd
	}
	// An idle link saves up some time, so that a goroutine that wakes late does not lower the rate.
	if earliest := now.Add(-100 * time.Millisecond); l.busyUntil[direction].Before(earliest) {
		l.busyUntil[direction] = earliest
	}
	l.busyUntil[direction] = l.busyUntil[direction].Add(time.Duration(n) * time.Second / time.Duration(l.rate))
	return l.busyUntil[direction]
}

// serve connects each client of listener with a connection from dial, until l.ctx ends.
func (l *link) serve(listener net.Listener, dial func() (net.Conn, error)) {
	context.AfterFunc(l.ctx, func() { listener.Close() })
	for {
		near, err := listener.Accept()
		if err != nil {
			return
		}
		far, err := dial()
		if err != nil {
			near.Close()
			continue
		}
		context.AfterFunc(l.ctx, func() { near.Close(); far.Close() })
		l.forward(0, near, far)
		l.forward(1, far, near)
	}
}

// packet is data on its way.
type packet struct {
	data    []byte
	arrival time.Time
}

// forward starts two goroutines that copy one direction of a connection. They end with the connection.
func (l *link) forward(direction int, from, to net.Conn) {
	if tcp, ok := from.(*net.TCPConn); ok && direction == 1 {
		_ = tcp.SetReadBuffer(64 << 10) // as limitReadBuffer does for the near end
	}
	size := 4096
	if l.delay == 0 {
		size = 16 // the sender must notice if the receiver does not read
	}
	packets := make(chan packet, size)
	l.goroutines.Go(func() {
		defer close(packets)
		buf := make([]byte, 4096)
		for {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			l.sleepUntil(l.reserve(direction, n))
			packets <- packet{append([]byte(nil), buf[:n]...), time.Now().Add(l.delay)}
		}
	})
	l.goroutines.Go(func() {
		defer to.Close()
		for p := range packets {
			l.sleepUntil(p.arrival)
			_, _ = to.Write(p.data) // after an error, the other direction closes from
			if bytes.Contains(p.data, []byte(linkMarker)) {
				l.hasMarker.Store(true)
			}
		}
	})
}

func (l *link) sleepUntil(t time.Time) {
	if d := time.Until(t); d > 0 {
		_ = wait.For(l.ctx, d) // at the end of the test, the remaining data needs no delay
	}
}
