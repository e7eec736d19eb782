// Package overdue has a timer for programs that wait for a message from a server. It does not fire while that message
// is arriving over a slow link.
package overdue

import (
	"context"
	"time"

	"vigil/connection"
	"vigil/internal/base/wait"
)

// Conn is a connection to a server. A *publisher.Publisher is one.
type Conn interface {
	Flush(context.Context) error
	Status() connection.Status
	Stats() connection.Stats
}

// maxHandoverTime limits the time that the caller gets to take a message that has arrived after the timeout.
const maxHandoverTime = time.Second

// AfterFunc calls f after d, and after all has arrived that the server has sent until then. Call stop when the message
// has come. Like time.Timer.Stop, it does not wait for f.
//
// The PONG to a PING shows that all earlier data has arrived. AfterFunc waits for it only until no byte has arrived for
// d. So with a dead server, f is called after d.
func AfterFunc(conn Conn, d time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	// The timer's goroutine ends with ctx. Nothing waits for it.
	timer := time.AfterFunc(d, func() {
		before := conn.Stats().InMessages
		awaitPong(ctx, conn, d)
		if conn.Stats().InMessages > before {
			_ = wait.For(ctx, min(d, maxHandoverTime)) // stop ends the wait
		}
		if ctx.Err() == nil {
			f()
		}
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// awaitPong sends a PING. It returns with the PONG, when no byte has arrived for maxSilence, or when ctx ends.
func awaitPong(ctx context.Context, conn Conn, maxSilence time.Duration) {
	timeLeft := func() time.Duration { return maxSilence - time.Since(conn.Status().LastHeard) }
	if timeLeft() <= 0 {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // ends with ctx; nothing waits for it
		defer cancel()
		_ = conn.Flush(ctx) // after an error, no more data arrives on this connection
	}()
	for d := timeLeft(); d > 0 && ctx.Err() == nil; d = timeLeft() {
		_ = wait.For(ctx, d)
	}
}
