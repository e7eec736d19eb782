package transport

import (
	"context"
	"time"

	"vigil/internal/client/liveness"
)

// progressInterval is how often drain reads the TCP_INFO of a half-closed socket.
const progressInterval = 10 * time.Millisecond

// lingerWait limits the wait for a server to read a half-closed socket.
type lingerWait struct {
	deadline time.Time
	silence  time.Duration // without progress, in addition to a round trip
	isFinal  bool          // the process may exit next, so the wait includes a pause of the server
}

// waitOfClose gives TCP the time to send a lost segment twice more.
func waitOfClose(deadline time.Time) lingerWait {
	return lingerWait{deadline: deadline, silence: time.Second, isFinal: true}
}

// waitOfReconnect is short: nats.go holds its lock, and the program may suspect a dead server.
func waitOfReconnect(now time.Time) lingerWait {
	return lingerWait{deadline: now.Add(2 * time.Second), silence: 200 * time.Millisecond}
}

// drain reports whether the server has read all data within the wait. If not, the socket stays
// half-closed only for a reachable server that owes a PONG. Any other socket is closed, as nats.go
// would do, so that no goroutine waits for a dead server.
func (w lingerWait) drain(socket *liveness.HalfClosed, state liveness.Closing) (isRead bool) {
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan bool, 1)
	// May outlive the program's Close. Ends when the server closes the socket, or after 2 minutes.
	go func() {
		defer cancel()
		result <- socket.Drain(ctx)
	}()
	progressAt := time.Now()
	for !w.isOver(state, progressAt, time.Now()) {
		select {
		case isRead := <-result:
			return isRead
		case <-time.After(progressInterval):
		}
		tcp := socket.TCP()
		if tcp.Acked > state.TCP.Acked {
			progressAt = time.Now()
		}
		if tcp.Known { // not after Drain, whose result follows
			state.TCP = tcp
		}
	}
	if !expectsPong(state) || isCutOff(state, time.Now()) {
		cancel()
	}
	return false
}

func (w lingerWait) isOver(state liveness.Closing, progressAt, now time.Time) bool {
	switch {
	case !now.Before(w.deadline):
		return true
	case w.isFinal && state.LooksPaused(now):
		return false
	case state.Stale != nil: // the server may as well be dead
		return true
	}
	return now.Sub(progressAt) > state.RTT+w.silence
}

func expectsPong(state liveness.Closing) bool { return state.Stale != nil || !state.Asked.IsZero() }

func isCutOff(state liveness.Closing, now time.Time) bool {
	return state.TCP.Known && state.IsLate(now) && !state.LooksPaused(now)
}
