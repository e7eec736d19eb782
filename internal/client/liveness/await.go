package liveness

import (
	"time"

	"vigil/connection"
	"vigil/internal/failover"
)

// AwaitByte waits until data arrives after the time since, or until gone is closed. No Watcher may run meanwhile.
func (a *Activity) AwaitByte(since time.Time, gone <-chan struct{}) {
	a.onData.wake.Store(true)
	for !a.LastHeard().After(since) {
		select {
		case <-gone:
			return
		case <-a.wake:
		}
	}
}

// MarkStale is the first step of AwaitRecovery. Call it earlier if the reader may continue before that.
func (a *Activity) MarkStale(loss *connection.Loss) { a.mayHaveOldData.Store(!loss.TCP.Known) }

// PollInterval is how often the kernel's data about a stale connection is read.
const PollInterval = 20 * time.Millisecond

// AwaitRecovery is called after Run has returned loss. It returns true when the connection works again, and false when
// gone is closed. If poll is not nil, it gets the kernel's data every PollInterval meanwhile.
func (w *Watcher) AwaitRecovery(loss *connection.Loss, gone <-chan struct{}, poll func(connection.TCPEvidence)) bool {
	isUnheard := loss.Cause == connection.CauseUnheard
	w.Activity.onData.wake.Store(!isUnheard)
	w.Activity.MarkStale(loss)
	defer w.Activity.mayHaveOldData.Store(false)
	var ticks <-chan time.Time
	if isUnheard || poll != nil {
		ticker := time.NewTicker(PollInterval)
		defer ticker.Stop()
		ticks = ticker.C
	}
	for {
		select {
		case <-gone: // a closed socket has no data of the kernel
			return false
		default:
		}
		tcp := TCPInfo(w.Transport, w.Activity)
		if IsAlive(w.Activity, loss, tcp, time.Now()) {
			return true
		}
		if poll != nil {
			poll(tcp)
		}
		select {
		case <-gone:
		case <-w.Activity.wake:
		case <-ticks:
		}
	}
}

// maxReadDelay is how long data that the kernel has received keeps a stale connection open before it is read. The reader
// may wait for a blocked write, which only closing the connection ends.
const maxReadDelay = time.Second

// IsRecovering is like IsAlive, but also counts data that is not read yet, and an upload that continues. It is the last check
// before a stale connection is closed.
func IsRecovering(a *Activity, loss *connection.Loss, tcp connection.TCPEvidence, now time.Time) bool {
	hasNewData := hasArrivedSince(loss, tcp, now) && tcp.SinceData < maxReadDelay
	return hasNewData && loss.Cause != connection.CauseUnheard || HasUploadResumed(loss, tcp) || IsAlive(a, loss, tcp, now)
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

// maxAckGap is how long an upload may get no acknowledgement, and still make progress. On a narrow link, TCP needs over a
// second to repeat a lost segment.
const maxAckGap = 2 * time.Second

// IsUploading reports whether the server's kernel is taking data, and more is to come. A PING is sent after that data, so the
// server cannot have answered yet. Unsent data counts, because BBR often has none in flight.
func IsUploading(tcp connection.TCPEvidence) bool {
	hasData := tcp.Unacked > 0 || tcp.Unsent > 0
	return hasData && !tcp.ZeroWindow && tcp.SinceAck < maxAckGap
}

// arrivalTolerance is more than the possible error of connection.TCPEvidence.SinceData: the kernel's clock has
// ticks of 10 ms.
const arrivalTolerance = 50 * time.Millisecond

// IsAlive reports whether a stale connection works again, because a byte has arrived. With CauseUnheard, only the
// direction to the server is cut, and bytes arrive all the time. Such a connection works again when the server's
// kernel acknowledges more data than before the loss.
func IsAlive(a *Activity, loss *connection.Loss, tcp connection.TCPEvidence, now time.Time) bool {
	if loss.Cause == connection.CauseUnheard {
		return tcp.Acked > loss.TCP.Acked
	}
	// LastHeard is the time of the last read, and a recent read can return data that arrived before the loss.
	// So also check that the kernel's last data is more recent than the loss.
	arrived := !tcp.Known || hasArrivedSince(loss, tcp, now)
	return arrived && a.LastHeard().After(loss.Evidence.LastHeard)
}
