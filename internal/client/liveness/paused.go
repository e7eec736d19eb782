package liveness

//vigil:pure

import (
	"vigil/connection"
	"vigil/internal/failover"
)

// MayBePaused reports whether the kernel of a stale connection's server seems to be reachable. That server may still read
// the connection later.
//
// tcp is the kernel's present data. The loss can be seconds old, and an overloaded program may have written its PINGs only
// after it. dial is the evidence of new connections, for which NeedsDials has the cases.
func MayBePaused(loss *connection.Loss, tcp connection.TCPEvidence, dial failover.DialResult) bool {
	if !tcp.Known { // the socket may be closed
		tcp = loss.TCP
	}
	if hasUnansweredRepeats(tcp) || dial == failover.NotAccepted {
		return false
	}
	hasNewAck := tcp.Acked > loss.TCP.Acked
	isAllAcknowledged := tcp.Known && tcp.Unacked == 0 && tcp.Unsent == 0 // so the socket can send nothing late
	switch loss.Cause {
	case connection.CauseFrozen, connection.CauseNotReading:
		return true
	case connection.CauseStale: // the kernel had no evidence at the loss
		return isAllAcknowledged || hasNewAck || tcp.ZeroWindow || dial == failover.Accepted
	case connection.CauseHostGone: // a late PING may only have been on its way
		return isAllAcknowledged && hasNewAck
	}
	return false
}

// hasUnansweredRepeats reports whether TCP has tried so often without an answer that the server counts as cut off. TCP
// sends probes in place of data if the server's window is closed, or if there is no route.
func hasUnansweredRepeats(tcp connection.TCPEvidence) bool {
	return max(tcp.Retransmits, tcp.Probes) >= failover.GoneAfter
}

// IsCutOff reports whether a lost connection must be left with Reset. Without evidence, a pause
// counts as a cut: NATS allows a loss, but not a change of order.
func IsCutOff(loss *connection.Loss, tcp connection.TCPEvidence, dial failover.DialResult) bool {
	return loss.Cause.Stale() && !MayBePaused(loss, tcp, dial)
}
