package proxy

import (
	"context"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/wait"
)

// flushSilence is how long the proxy waits for more data from a client that it must close.
const flushSilence = 500 * time.Millisecond

// leaveLameDuck makes the client leave a server that still works.
func (s *session) leaveLameDuck(loss *connection.Loss) {
	isFlushed := s.flush()
	if isFlushed {
		loss.At = time.Now()
		s.proxy.status.end(s, loss)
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
