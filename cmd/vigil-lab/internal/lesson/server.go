package lesson

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"vigil/internal/base/errno"
)

// maxClients is the maximum number of connected clients.
const maxClients = 64

// acceptPause is the pause after a failed accept.
const acceptPause = 50 * time.Millisecond

// Server is the server of the lesson, the exercise that the package comment describes. Zero fields have
// defaults.
type Server struct {
	// Sleep is the delay before the server answers a PING. In the lesson it is 60 s or 5 s. 0 means no
	// delay.
	Sleep time.Duration
	// Scale multiplies all times, including Sleep. 0 means 1.
	Scale float64
	// Say is called with each log line and the number of the client, starting at 1. Calls are not
	// concurrent. It may be nil.
	Say func(client int, text string)
}

// Serve serves the clients that l accepts, until ctx is done or l fails. It closes l, and returns
// the error of ctx or l.
func (s Server) Serve(ctx context.Context, l net.Listener) error {
	if s.Scale == 0 {
		s.Scale = 1
	}
	defer l.Close()
	if err := CheckScale(s.Scale); err != nil {
		return err
	}
	if s.Sleep < 0 {
		return fmt.Errorf("lesson: sleep %v: want 0 or more", s.Sleep)
	}
	var sayMu sync.Mutex // makes the calls of s.Say not concurrent
	say := func(client int, text string) {
		sayMu.Lock()
		defer sayMu.Unlock()
		if s.Say != nil {
			s.Say(client, text)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	stop := context.AfterFunc(ctx, func() { l.Close() })
	defer stop()
	slots := make(chan struct{}, maxClients) // has an element for each connected client
	for n := 1; ; n++ {
		conn, err := l.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				conn.Close()
			}
			return ctx.Err()
		case errno.IsTemporaryAccept(err):
			time.Sleep(acceptPause) // until a client has disconnected
			continue
		case err != nil:
			return fmt.Errorf("lesson: accept: %w", err)
		}
		select {
		case slots <- struct{}{}:
		default:
			say(n, fmt.Sprintf("refused: %d clients are connected", maxClients))
			conn.Close()
			continue
		}
		// This goroutine ends with its connection, or when ctx is done. Serve waits for it.
		clients.Go(func() {
			s.serve(ctx, conn, func(text string) { say(n, text) })
			<-slots
		})
	}
}

// serve serves one client.
func (s Server) serve(ctx context.Context, conn net.Conn, say func(string)) {
	cfg := serverSchedule(s.Scale)
	l := &messageLoop{conn: conn, endpoint: newEndpoint(cfg, scaled(s.Sleep, s.Scale), time.Now()), sendTimeout: cfg.Interval, logLength: true, log: say}
	err := l.run(ctx)
	_, dead := errors.AsType[*DeadError](err)
	switch {
	case dead || ctx.Err() != nil:
	case errors.Is(err, ErrClosed):
		say("client closed")
	default:
		say(err.Error())
	}
}
