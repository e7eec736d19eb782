package liveness

import (
	"time"

	"vigil/connection"
	"vigil/internal/base/moment"
	"vigil/internal/failover"
)

const (
	// PollInterval is how often the kernel's data about a stale connection is read at first.
	PollInterval = 20 * time.Millisecond
	// SlowPollInterval replaces it after slowPollAfter, because a wait of many minutes must be cheap.
	SlowPollInterval = 300 * time.Millisecond
	slowPollAfter    = 8 * time.Second
)

// NextPoll returns the time until that data is read again, in a wait that has lasted for waited.
func NextPoll(waited time.Duration) time.Duration {
	if waited < slowPollAfter {
		return PollInterval
	}
	return SlowPollInterval
}

// ProxyProbes is how many small writes, one after the other, precede the queued messages on a line that is acknowledged after
// a cut. HAProxy needs them until it resets a connection that its server has closed.
const ProxyProbes = 2

// MaxPongWait limits the wait for a PONG after data has arrived on a stale connection. The PONG may follow a long backlog, or
// its PING may wait behind held messages.
const MaxPongWait = 2 * time.Second

// AwaitRecovery is called after Run has returned loss. It returns true when the connection works again, and false when
// gone is closed. If poll is not nil, it gets the kernel's data at each NextPoll meanwhile.
//
// Data alone does not show that the server still reads: the backlog of a closed connection arrives just before its FIN. So
// AwaitRecovery then waits for the PONG to the last PING before the loss, for at most MaxPongWait. While the backlog of a cut
// arrives from what may be a proxy, it waits up to as long as the cut has lasted.
func (w *Watcher) AwaitRecovery(loss *connection.Loss, gone <-chan struct{}, poll func(connection.TCPEvidence)) bool {
	s := w.Socket
	s.MarkStale(loss)
	defer s.mayHaveOldData.Store(false)
	undo := ResendOften(s.Conn, loss)
	defer undo()

	isUnheard := loss.Cause == connection.CauseUnheard // data arrives all the time, so only a poll can show the recovery
	s.onData.wake.Store(!isUnheard)
	isAlive := func(tcp connection.TCPEvidence) bool { return s.IsAlive(loss, tcp, time.Now()) }
	r := recoveryWait{Watcher: w, gone: gone, poll: poll, needsPolls: isUnheard || poll != nil}
	hasSignOfLife := r.until(isAlive, nil)
	if !hasSignOfLife || isUnheard {
		return hasSignOfLife
	}

	s.onData.wake.Store(false)
	s.pongs.wakes.Store(true)
	defer s.pongs.wakes.Store(false)
	lastPing := moment.Max(loss.Evidence.LastProbe, loss.Evidence.LastHeard)
	hasPong := func(connection.TCPEvidence) bool { return s.isAnswered(lastPing) }
	latest := time.Now().Add(failover.ResendGap(time.Since(loss.At)))
	for r.until(hasPong, time.After(MaxPongWait)) {
		if s.isAnswered(lastPing) || time.Now().After(latest) || !w.getsBacklogOfProxy(loss) {
			return true
		}
	}
	return false
}

// getsBacklogOfProxy reports whether a proxy may still be passing on the data of a cut. A PONG or a FIN will follow. Without a
// proxy, a closed connection would have answered the PINGs with a reset.
//
// The PONG to an earlier PING of the silence ends the backlog, too: the last PING may be held. And a reader that is blocked
// sees no PONG: in nats.go, it waits for a write, which waits for the recovery.
func (w *Watcher) getsBacklogOfProxy(loss *connection.Loss) bool {
	s := w.Socket
	isReaderBlocked := !s.InRead.Load() && time.Since(s.LastHeard()) > maxReadDelay
	if isReaderBlocked || s.isAnswered(loss.Evidence.LastHeard) {
		return false
	}
	tcp := s.TCP()
	isFlowing := tcp.Known && tcp.SinceData < MaxPongWait && !hasUnansweredRepeats(tcp)
	return loss.Cause == connection.CauseHostGone && isFlowing && w.HoldsMessages && s.Path().MayHaveProxy()
}

// recoveryWait has the arguments of AwaitRecovery.
type recoveryWait struct {
	*Watcher
	gone       <-chan struct{}
	poll       func(connection.TCPEvidence) // may be nil
	needsPolls bool
}

// until waits for isDone or for limit, which may be nil. It returns false if the connection has ended.
func (r recoveryWait) until(isDone func(connection.TCPEvidence) bool, limit <-chan time.Time) (isOpen bool) {
	for {
		select {
		case <-r.gone: // a closed socket has no data of the kernel
			return false
		default:
		}
		tcp := r.Socket.TCP()
		if isDone(tcp) {
			return true
		}
		if r.poll != nil {
			r.poll(tcp)
		}
		var nextPoll <-chan time.Time
		if r.needsPolls {
			nextPoll = time.After(NextPoll(time.Since(r.Socket.LastHeard())))
		}
		select {
		case <-limit:
			return true
		case <-r.gone:
		case <-r.Socket.wake:
		case <-nextPoll:
		}
	}
}

// MarkStale is the first step of AwaitRecovery. Call it earlier if the reader may continue before that.
func (s *Socket) MarkStale(loss *connection.Loss) { s.mayHaveOldData.Store(!loss.TCP.Known) }

// arrivalTolerance is more than the possible error of connection.TCPEvidence.SinceData: the kernel's clock has
// ticks of 10 ms.
const arrivalTolerance = 50 * time.Millisecond

// IsAlive reports whether a stale connection works again, because a byte of the server has arrived. With CauseUnheard,
// only the direction to the server is cut, and bytes arrive all the time. Such a connection works again when the server's
// kernel acknowledges more data than before the loss.
func (s *Socket) IsAlive(loss *connection.Loss, tcp connection.TCPEvidence, now time.Time) bool {
	if loss.Cause == connection.CauseUnheard {
		return tcp.Acked > loss.TCP.Acked
	}
	// LastHeard is the time of the last read, and a recent read can return data that arrived before the loss.
	// So also check that the kernel's last data is more recent than the loss.
	arrived := !tcp.Known || hasArrivedSince(loss, tcp, now)
	hasNewBytes := arrived && s.LastHeard().After(loss.Evidence.LastHeard)
	return hasNewBytes && (s.MayBeFromProxy == nil || !s.MayBeFromProxy())
}

// maxReadDelay is how long data that the kernel has received keeps a stale connection open before it is read. The reader
// may wait for a blocked write, which only closing the connection ends.
const maxReadDelay = time.Second

// IsRecovering is like IsAlive, but also counts data that is not read yet, and an upload that continues. It is the last check
// before a stale connection is closed.
func (s *Socket) IsRecovering(loss *connection.Loss, tcp connection.TCPEvidence, now time.Time) bool {
	hasNewData := hasArrivedSince(loss, tcp, now) && tcp.SinceData < maxReadDelay
	return hasNewData && loss.Cause != connection.CauseUnheard || HasUploadResumed(loss, tcp) || s.IsAlive(loss, tcp, now)
}

// HasOnlyOldData reports whether a proxy has passed on the data of a cut and taken our PINGs, but no PONG has followed. Its
// server may have died in the cut. That shows before AwaitRecovery stops waiting for the PONG.
func (s *Socket) HasOnlyOldData(loss *connection.Loss, tcp connection.TCPEvidence, now time.Time) bool {
	hasBacklogEnded := hasArrivedSince(loss, tcp, now) && tcp.SinceData >= MaxPongWait/2 && tcp.Unread == 0 && s.InRead.Load()
	lacksPong := tcp.Unacked == 0 && tcp.Unsent == 0 && !s.isAnswered(loss.Evidence.LastHeard)
	return hasBacklogEnded && lacksPong && s.Path().MayHaveProxy()
}

// hasArrivedSince reports whether the kernel has received data since the loss. Data after a lost segment does not count.
func hasArrivedSince(loss *connection.Loss, tcp connection.TCPEvidence, now time.Time) bool {
	return tcp.Known && tcp.SinceData < now.Sub(loss.At)+arrivalTolerance
}

// HasUploadResumed reports whether an upload has made progress since the loss, and continues.
func HasUploadResumed(loss *connection.Loss, tcp connection.TCPEvidence) bool {
	// A steady flow is also acknowledged if the server is paused, or if its data waits for a lost segment. Only a backlog then
	// shows that the link is the limit.
	wasAcknowledging := MayBePaused(loss, loss.TCP, failover.NoResult) || loss.Cause == connection.CauseStalled
	isSteadyFlow := wasAcknowledging && tcp.Unsent == 0
	return tcp.Acked > loss.TCP.Acked && IsUploading(tcp) && !isSteadyFlow
}

// MaxAckGap is how long an upload may get no acknowledgement, and still make progress. On a narrow link, TCP needs over a
// second to repeat a lost segment.
const MaxAckGap = 2 * time.Second

// IsUploading reports whether the server's kernel is taking data, and more is to come. A PING is sent after that data, so the
// server cannot have answered yet. Unsent data counts, because BBR often has none in flight.
func IsUploading(tcp connection.TCPEvidence) bool {
	hasData := tcp.Unacked > 0 || tcp.Unsent > 0
	return hasData && !tcp.ZeroWindow && tcp.SinceAck < MaxAckGap
}
