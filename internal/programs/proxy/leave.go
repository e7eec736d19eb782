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

// leaveLameDuck makes the client leave a server that still works. A busy client stays until it can reconnect.
func (s *session) leaveLameDuck(loss *connection.Loss) {
	s.awaitClient()
	s.flushClient()
	isFlushed := s.await(s.server.ping())
	if isFlushed {
		loss.At = time.Now()
		s.proxy.status.end(s, loss)
		s.unsubscribe()
		s.closeClient()
	}
}

// awaitStop closes the client's connection when the proxy stops.
func (s *session) awaitStop() {
	if !s.await(s.proxy.shutdown.begun.Done()) {
		return
	}
	s.wasOpenAtStop.Store(!liveness.HasPeerClosed(s.client.Conn))
	if s.isLoggedIn.Load() {
		<-s.loggingIn.Done() // the PONG of the login must precede the proxy's PINGs
		s.awaitBacklog()
		s.flushClient()
		s.unsubscribe()
		// Wait for its acks and replies for the last messages. In lame duck mode, that would lengthen the deaf window.
		if s.client.unconfirmed() > 0 {
			s.flushClient()
		}
	}
	s.closeClient()
}

// awaitBacklog waits while the client's data is queued, at most for linger. The program may have ended, and the PING of
// flushClient would make its kernel discard the rest.
func (s *session) awaitBacklog() {
	ctx, cancel := context.WithTimeout(s.ctx, linger)
	defer cancel()
	for c := s.client; ctx.Err() == nil && (liveness.TCPInfo(c.Conn, c.Activity).Unread > 0 || c.Activity.Busy.Load()); {
		_ = wait.For(ctx, flushSilence/10)
	}
}

// flushClient waits until the data that the client has queued was relayed.
func (s *session) flushClient() {
	answered, activity := s.client.ping(), s.client.Activity
	for isSending := true; isSending; {
		select {
		case <-s.ctx.Done():
			return
		case <-answered:
			isSending = false
		case <-time.After(flushSilence):
			isSending = activity.Busy.Load() || time.Since(activity.LastHeard()) < flushSilence
		}
	}
}

// unsubscribe ends the client's subscriptions. Otherwise the server would send messages after the proxy's FIN, until the
// client closes. Other members of a queue group can get those.
func (s *session) unsubscribe() {
	var unsubs []byte
	s.withSubs(func(subs *subscriptions) {
		unsubs = subs.unsubAll()
		s.server.ownOKs.Add(int64(len(subs.bySID)))
	})
	_ = s.server.send(batch{data: unsubs}) // the reader finds out why the connection has ended
	s.await(s.server.ping())
}

// closeClient makes the client close its connection. Its data still reaches the server until then.
func (s *session) closeClient() {
	s.startLinger()
	s.client.closeWrite()
}

// startCutoff is called when the client's messages may no longer reach the server. writeErr is the error of a write to
// the server, or nil. Only the first call counts.
func (s *session) startCutoff(writeErr error) {
	if s.cutoff.hasFailed.Swap(true) {
		return
	}
	pause := func(d time.Duration) error { return wait.For(s.cutoff.ctx, d) }
	// Owned by the session. Ends with the client's data.
	go func() {
		err := awaitCutoff(pause, s.mayResetClient)
		if err == nil {
			s.resetClient(writeErr)
		}
	}()
}

// mayResetClient reports whether a reset does less harm than a socket that still accepts writes.
func (s *session) mayResetClient() bool {
	switch {
	case s.cutoff.hasLostInput.Load(): // a closed socket of its server would send a reset, too
		return true
	case s.needsSocketForHang():
		return false
	case s.client.unconfirmed() == 0:
		return s.client.hasSentAll.Load()
	case s.proxy.shutdown.hasBegun(): // a stop waits for the proof that the client has read its messages
		return false
	}
	// Linux keeps acknowledged data readable after a reset. Other systems may discard it.
	return liveness.TCPInfo(s.client.Conn, s.client.Activity).Known && s.client.hasAckedAll()
}

// needsSocketForHang reports whether the client is a subscriber that hangs, or that has never published. After a reset,
// the health checks could not distinguish its hang from the end of its program.
func (s *session) needsSocketForHang() bool {
	hasPublished := s.server.evidence().hasMessages
	return s.interest().hasSubs && (!hasPublished || s.proxy.status.hasHungAtLoss(s))
}

// resetClient makes the client's writes fail. writeErr is the error of a write to the server, or nil.
func (s *session) resetClient(writeErr error) {
	if writeErr != nil { // relayServer may not have seen the loss
		s.end(lossOf(writeErr, ""))
	}
	s.client.reset()
}

// releaseClient closes the client's socket after the relays have ended. If the client hangs, the socket stays open until
// it wakes up or ends. Otherwise the proxy could not tell it from a program that has gone.
func (s *session) releaseClient(isCutOff bool) {
	defer s.client.Close()
	defer s.proxy.status.release(s)
	silentSince := s.client.Activity.LastHeard()
	if !isCutOff || time.Since(silentSince) < hangTime {
		return
	}
	isHanging := s.proxy.status.hangAfterLoss(s, silentSince)
	if isHanging {
		defer context.AfterFunc(s.proxy.shutdown.begun, func() { s.client.Close() })()
		_ = s.client.SetReadDeadline(time.Time{}) // fails only if the connection is closed
		_, _ = s.client.stream.Read(make([]byte, 1))
	}
}
