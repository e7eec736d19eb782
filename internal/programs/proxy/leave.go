package proxy

import (
	"context"
	"math/rand/v2"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/wait"
)

const (
	// lameDuckSpread is the longest random wait before a client leaves a server in lame duck mode, so that not all
	// clients log in at the same moment.
	lameDuckSpread = time.Second
	// flushSilence is how long the proxy waits for more data from a client that it must close.
	flushSilence = 500 * time.Millisecond
)

// followLameDuck makes the client leave a server in lame duck mode, as soon as another server answers.
func (s *session) followLameDuck() {
	if !s.await(s.lameDuck) || wait.For(s.ctx, rand.N(lameDuckSpread)) != nil {
		return
	}
	next := s.proxy.dialer.find(s.ctx)
	if next == nil {
		return
	}
	next.Close()
	if s.flush() {
		s.proxy.status.end(s, &connection.Loss{Cause: connection.CauseLameDuck, At: time.Now()})
		s.closeClient()
	}
}

// awaitStop closes the client's connection when the proxy stops.
func (s *session) awaitStop() {
	if !s.await(s.proxy.stopping.Done()) {
		return
	}
	if isLoggedIn := s.loggingIn.Err() != nil; isLoggedIn {
		s.awaitBacklog()
		s.flush()
	}
	s.closeClient()
}

// awaitBacklog waits while the client's data is queued, at most for linger. The program may have ended, and the PING of
// flush would make its kernel discard the rest.
func (s *session) awaitBacklog() {
	ctx, cancel := context.WithTimeout(s.ctx, linger)
	defer cancel()
	for c := s.client; ctx.Err() == nil && (liveness.TCPInfo(c.Conn, c.Activity).Unread > 0 || c.Activity.Busy.Load()); {
		_ = wait.For(ctx, flushSilence/10)
	}
}

// flush waits until the data that both peers have queued was relayed. It returns false if the session ends before.
func (s *session) flush() bool {
	answered, activity := s.client.ping(), s.client.Activity
	for isSending := true; isSending; {
		select {
		case <-s.ctx.Done():
			return false
		case <-answered:
			isSending = false
		case <-time.After(flushSilence):
			isSending = activity.Busy.Load() || time.Since(activity.LastHeard()) < flushSilence
		}
	}
	return s.await(s.server.ping())
}

// closeClient makes the client close its connection. Its data still reaches the server until then.
func (s *session) closeClient() {
	s.startLinger()
	s.client.closeWrite()
}
