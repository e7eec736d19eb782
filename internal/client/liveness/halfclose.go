package liveness

import (
	"context"
	"io"
	"net"
	"time"

	"vigil/internal/failover"
)

// progressInterval is how often Finish reads the TCP_INFO of a half-closed socket.
const progressInterval = 10 * time.Millisecond

// maxBeforeFIN limits the data before a FIN that proves anything. A server that stops discards its input, and its FIN can
// wait after a backlog for seconds.
const maxBeforeFIN = 16 << 10

// Close closes nc, unless it is half-closed.
func Close(nc net.Conn, a *Activity) {
	if !a.isHalfClosed.Load() {
		closeFully(nc)
	}
}

// closeFully closes the socket first. The Close of TLS sends an alert, and could block because the socket is full.
func closeFully(nc net.Conn) {
	Below(nc).Close()
	nc.Close()
}

// HalfClose ends nc for its users: Read and Write of their Socket fail. The server sees only the end of its input. After
// a full close, a paused server would get a reset when it continues, and discard the messages that it has not read.
//
// The caller must call drain, usually in a goroutine. It discards the server's data until the server closes the
// connection, ctx ends, or 2 minutes are over. If nc has no method CloseWrite, HalfClose closes it fully.
func HalfClose(nc net.Conn, a *Activity) (drain func(ctx context.Context)) {
	socket := halfClose(nc, a)
	if !socket.hasSentFIN {
		closeFully(nc)
		return func(context.Context) {}
	}
	return func(ctx context.Context) { socket.drain(ctx, maxHalfClosed) }
}

// Finish ends a connection that the program has closed, as state.Linger decides. It reports whether the server has read all
// data within the wait. A socket of the kernel can keep one goroutine after that.
func Finish(nc net.Conn, a *Activity, state Closing, wait CloseWait) (isRead bool) {
	began := time.Now()
	linger := state.Linger(began)
	if linger == 0 {
		closeFully(nc)
		return false
	}
	socket := halfClose(nc, a)
	state.HasSentEnd = state.HasSentEnd || socket.hasSentFIN
	wait = wait.limitedFor(state, began)
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan bool, 1)
	go func() {
		defer cancel()
		result <- socket.drain(ctx, linger)
	}()
	progressAt := began
	for {
		now := time.Now()
		if wait.isOver(state, progressAt, now) && wait.isFinal && now.Before(wait.deadline) { // a pause would extend the wait
			state.Dial = DialForClose(nc, a, state)
		}
		if wait.isOver(state, progressAt, now) {
			break
		}
		select {
		case isRead := <-result:
			return isRead && state.mayAnswerEnd(time.Since(began))
		case <-time.After(progressInterval):
		}
		tcp := TCPInfo(nc, a)
		if tcp.Acked > state.TCP.Acked {
			progressAt = time.Now()
		}
		if tcp.Known { // not after drain, whose result follows
			state.TCP = tcp
		}
	}
	// A connection in memory may belong to testing/synctest, which allows no goroutine after its test.
	if !IsKernelSocket(nc) || !state.staysAfterWait(time.Now()) {
		cancel()
		closeFully(nc)
	}
	return false
}

// DialForClose returns Closing.Dial. If the server is late, and there is no evidence yet, it dials once. That takes up to
// a round trip and latePong, so the caller should have messages that depend on the result.
func DialForClose(nc net.Conn, a *Activity, state Closing) failover.DialResult {
	if state.TCP.Known || !NeedsDials(nc, a) || !state.IsLate(time.Now()) {
		return failover.NoResult
	}
	return a.Dials.resultForClose(nc, state.RTT+latePong)
}

// halfClosed is a connection that its reader and its writer have lost.
type halfClosed struct {
	nc         net.Conn
	activity   *Activity
	hasSentFIN bool
}

func halfClose(nc net.Conn, a *Activity) halfClosed {
	a.isHalfClosed.Store(true)
	_ = nc.SetDeadline(time.Unix(1, 0)) // ends a blocked Read or Write
	h := halfClosed{nc: nc, activity: a}
	if socket, ok := Below(nc).(interface{ CloseWrite() error }); ok {
		err := socket.CloseWrite()
		h.hasSentFIN = err == nil
	}
	return h
}

// drain discards the server's data until the server closes the connection, ctx ends, or limit is over. Then it closes the
// socket. It reports whether the server has read all our data: with unread data, its close would be a reset.
func (h halfClosed) drain(ctx context.Context, limit time.Duration) (isRead bool) {
	socket := Below(h.nc)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	defer closeFully(h.nc)
	defer context.AfterFunc(ctx, func() { socket.Close() })()

	h.activity.reading.Lock() // the former reader needs its deadline until it has returned
	wasReset := h.activity.wasReset
	_ = socket.SetReadDeadline(time.Time{})
	h.activity.reading.Unlock()

	discarded, err := io.Copy(io.Discard, socket)
	hasFIN := err == nil && ctx.Err() == nil && !wasReset
	return hasFIN && discarded <= maxBeforeFIN && !HasDataBeforeFIN(socket)
}
