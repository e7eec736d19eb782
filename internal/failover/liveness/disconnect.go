package liveness

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"time"

	"vigil/internal/base/errno"
	"vigil/internal/failover"
)

// Release closes the socket, unless it is half-closed.
func (s *Socket) Release() {
	if !s.isHalfClosed.Load() {
		closeFully(s.Conn)
	}
}

// Finish ends a connection that the program has closed, as state.Linger decides. It waits until the server has closed it, too.
// That protects the last messages from a reset, but does not confirm them. A socket of the kernel can keep one goroutine
// after the wait, or the timer of CloseAfterCut. hasTakenAll is true if the server has taken all data and closed its side in time.
func (s *Socket) Finish(state Closing, wait CloseWait) (hasTakenAll bool) {
	now := time.Now()
	if state.awaitsNetwork(now) {
		s.CloseAfterCut()
		return false
	}
	linger := state.Linger(now)
	if linger == 0 {
		closeFully(s.Conn)
		return false
	}
	hasSentFIN := s.halfClose()
	state.HasSentEnd = state.HasSentEnd || hasSentFIN
	ctx, cancel := context.WithCancel(context.Background())
	taken := make(chan struct{}, 1)
	go func() {
		defer cancel()
		if s.drain(ctx, linger) {
			taken <- struct{}{}
		}
	}()
	hasTakenAll = wait.limitedFor(state, now).Await(s, &state, taken, ctx.Done())
	// A connection in memory may belong to testing/synctest, which allows no goroutine after its test.
	if !IsKernelSocket(s.Conn) || !state.staysAfterWait(time.Now()) {
		cancel()
		closeFully(s.Conn)
	}
	return hasTakenAll
}

// CloseAfterCut ends a connection whose network is down, and lets TCP deliver its data afterwards. A closed socket would
// answer the PONG for one of our PINGs with a reset. So a timer keeps it half-closed for at most maxHalfClosed of the cut, and the
// caller does not wait. Without TCP_INFO, the socket is closed at once.
//
// Until the server acknowledges new data, it may owe one PONG. More data closes the socket, as it would reset that of
// plain nats.go. Otherwise the connection would take its share of a queue group's messages until TCP's next attempt.
func (s *Socket) CloseAfterCut() {
	acked, until := s.TCP().Acked, time.Now().Add(maxHalfClosed)
	s.halfClose()
	var check func()
	check = func() {
		hasMessages := readableBytes(s.Conn) > maxPongSize // before TCP: the acknowledgement may bring several PONGs
		tcp := s.TCP()
		switch {
		case tcp.Acked > acked: // the rest follows at once
			stopResending(s.Conn)
			// Owned by the socket. Ends when the server closes it, or after maxHalfClosed. No caller waits for it.
			go s.drain(context.Background(), maxHalfClosed)
		case !tcp.Known || hasMessages || time.Now().After(until):
			closeFully(s.Conn) // without the timeout of keepResending, the kernel would give up at once
		default:
			if tcp.Unacked > 0 { // our data must usually arrive before the server's
				keepResending(s.Conn)
			}
			time.AfterFunc(cutInterval, check)
		}
	}
	check()
}

const (
	cutInterval = 50 * time.Millisecond // how often CloseAfterCut reads TCP_INFO
	maxPongSize = 37                    // in a WebSocket frame, with TLS 1.2; TLS 1.3 adds less
)

// progressInterval is how often Await reads TCP_INFO.
const progressInterval = 10 * time.Millisecond

// Await reports whether pong gets a value before the connection has ended, or the wait is over. It keeps the evidence in
// state up to date. pong must have a buffer, or be nil.
func (w CloseWait) Await(s *Socket, state *Closing, pong, ended <-chan struct{}) (hasPong bool) {
	progressAt := time.Now()
	for {
		now := time.Now()
		if w.isOver(*state, progressAt, now) && w.isFinal && now.Before(w.deadline) { // a pause would extend the wait
			state.Dial = s.DialForClose(*state)
		}
		if w.isOver(*state, progressAt, now) {
			return len(pong) > 0
		}
		select {
		case <-pong:
			return true
		case <-ended:
			return len(pong) > 0
		case <-time.After(progressInterval):
		}
		tcp := s.TCP()
		if tcp.Acked > state.TCP.Acked {
			progressAt = time.Now()
		}
		if tcp.Known { // not after the end
			state.TCP = tcp
		}
	}
}

// DialForClose returns Closing.Dial. If the server is late, and there is no evidence yet, it dials once. That takes up to
// a round trip and latePong, so the caller should have messages that depend on the result.
func (s *Socket) DialForClose(state Closing) failover.DialResult {
	if state.TCP.Known || !s.NeedsDials() || !state.IsLate(time.Now()) {
		return failover.NoResult
	}
	return s.Dials.resultForClose(s.Conn, state.RTT+latePong)
}

// HalfClose ends the socket for its users: Read and Write fail. The server sees only the end of its input. After
// a full close, a paused server would get a reset when it continues, and discard the messages that it has not read.
//
// The caller must call drain, usually in a goroutine. It discards the server's data until the server closes the
// connection, ctx ends, or 2 minutes are over. If the socket has no method CloseWrite, HalfClose closes it fully.
func (s *Socket) HalfClose() (drain func(ctx context.Context)) {
	hasSentFIN := s.halfClose()
	if !hasSentFIN {
		closeFully(s.Conn)
		return func(context.Context) {}
	}
	return func(ctx context.Context) { s.drain(ctx, maxHalfClosed) }
}

func (s *Socket) halfClose() (hasSentFIN bool) {
	s.isHalfClosed.Store(true)
	_ = s.SetDeadline(time.Unix(1, 0)) // ends a blocked Read or Write
	return SendFIN(s.Conn)
}

// drain discards the server's data until the server closes the connection, ctx ends, or limit is over. Then it closes the
// socket. hasTakenAll is true if the server has taken all data, and then closed its side.
func (s *Socket) drain(ctx context.Context, limit time.Duration) (hasTakenAll bool) {
	socket := Below(s.Conn)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	defer closeFully(s.Conn)
	defer context.AfterFunc(ctx, func() { socket.Close() })()

	select {
	case s.reading <- struct{}{}: // the former reader needs its deadline until it has returned
	case <-ctx.Done():
		return false
	}
	_ = socket.SetReadDeadline(time.Time{})
	<-s.reading

	_, _ = io.Copy(discarder{s}, socket) // a server that has not read TLS's last alert ends with a reset
	tcp := s.TCP()
	return ctx.Err() == nil && (!tcp.Known || tcp.Acked >= s.Sent.Load()-lastAlertSize)
}

// discarder passes data only to OnReceived.
type discarder struct{ socket *Socket }

func (d discarder) Write(b []byte) (int, error) {
	d.socket.report(b)
	return len(b), nil
}

// lastAlertSize is the maximum size of TLS's last alert, with today's ciphers. A server does not wait for it.
const lastAlertSize = 31

// SendFIN ends the output of the socket below nc. That fails if it has no method CloseWrite, or if the connection has ended.
func SendFIN(nc net.Conn) (isSent bool) {
	socket, ok := Below(nc).(interface{ CloseWrite() error })
	if !ok {
		return false
	}
	err := socket.CloseWrite()
	return err == nil
}

const (
	// firstResetWait is half of TCP's shortest wait before a retransmission. So the reset usually reaches a server before the
	// messages in its routes do.
	firstResetWait = 100 * time.Millisecond
	// maxResetTime is how long those routes can hold messages.
	maxResetTime = 2 * time.Minute
	// promptResets is how many resets a process repeats at the full rate. A proxy may lose thousands of connections at once.
	promptResets = 50
)

// repeatedResets counts the resets that this process is repeating.
var repeatedResets atomic.Int64

// Reset closes the socket below nc, and discards its data. After an ordinary close, the kernel would send that data when the
// cut is over, and old messages would arrive after those of the next connection. If a dialer hides the socket, Reset can
// only close it.
//
// The caller must call repeat, usually in a goroutine. It ends with the server's first answer, with ctx, or after 2 minutes.
func Reset(nc net.Conn) (repeat func(ctx context.Context)) {
	socket := Below(nc)
	if s, ok := socket.(interface{ SetLinger(int) error }); ok {
		_ = s.SetLinger(0) // fails only if the connection is closed
	}
	socket.Close()
	if _, isTCP := socket.(*net.TCPConn); !isTCP {
		return func(context.Context) {}
	}
	return func(ctx context.Context) { repeatReset(ctx, socket.LocalAddr(), socket.RemoteAddr()) }
}

// repeatReset makes the server close the connection as soon as its network is back.
//
// The first reset is lost in a cut, and the kernel does not repeat it. The server would then send messages of queue groups
// to the dead connection, and not to other members. So repeatReset dials from the old port. The server answers for the old
// connection, and our kernel resets that (RFC 9293, section 3.5.1).
func repeatReset(ctx context.Context, local, remote net.Addr) {
	repeatedResets.Add(1)
	defer repeatedResets.Add(-1)
	for began := time.Now(); ctx.Err() == nil && time.Since(began) < maxResetTime; {
		crowdWait := firstResetWait * time.Duration(repeatedResets.Load()/promptResets)
		attempt, cancel := context.WithTimeout(ctx, firstResetWait+crowdWait+time.Since(began)/20)
		hasAnswered := dialFrom(attempt, local, remote)
		if hasAnswered {
			cancel()
			return
		}
		<-attempt.Done()
		cancel()
	}
}

// dialFrom reports whether the server's host has answered. All other errors may be temporary: the port may become free, and the
// route or the local address may come back.
func dialFrom(ctx context.Context, local, remote net.Addr) (hasAnswered bool) {
	nc, err := (&net.Dialer{LocalAddr: local}).DialContext(ctx, "tcp", remote.String())
	if errno.IsInUse(err) {
		nc, err = dialFromSharedPort(ctx, local, remote)
	}
	if err == nil {
		nc.Close()
	}
	return err == nil || errno.IsRefused(err) || errno.IsReset(err)
}

// closeFully closes the socket first. The Close of TLS sends an alert, and could block because the socket is full.
func closeFully(nc net.Conn) {
	Below(nc).Close()
	nc.Close()
}
