package liveness

//vigil:pure

import (
	"time"

	"vigil/connection"
	"vigil/internal/base/clienterr"
	"vigil/internal/failover"
)

// ServerID identifies the server process at the other end of a connection.
type ServerID = failover.ServerID

// Replacement decides when to close a stale connection after a server has answered on a new one. It is
// [failover.Replacement] with the types of package connection, which the broker must not import.
type Replacement struct {
	// Fixed before the first Due.
	Old, New    ServerID
	Loss        *connection.Loss    // why the old connection is stale
	SilentSince time.Time           // when data last arrived on the old connection
	Answered    time.Time           // when the server answered on the new one
	PausedWait  failover.PausedWait // how long to wait for a paused server while another one answers
	NeedsQueued bool                // as Holder.NeedsQueued

	IsOrphaned bool // as DialLog.IsOrphaned; set it before each Due
	IsIdle     bool // as in failover.Replacement; set it before each Due
	IsBalanced bool // as in failover.Replacement; set it before each Due

	decision failover.Replacement
}

// Holder describes the client of a stale connection.
type Holder struct {
	PausedWait time.Duration // the user's setting
	// IsLibrary is set for the guard and the proxy. Their client library would keep the connection, and no program may be
	// worse off than without Vigil.
	IsLibrary     bool
	HasLiveSubs   bool // it has a subscription whose messages no stream can repeat
	HasLocalProxy bool // as Path.HasLocalProxy
}

// NeedsQueued decides on the long wait: it reports whether the client waits as long as TCP needs for a stale connection, if
// the same server answers. All other clients wait at most 15 s.
func (h Holder) NeedsQueued() bool {
	// A TCP proxy also acknowledges data after its server has closed the connection.
	mayGetMessages := h.HasLiveSubs && !h.HasLocalProxy
	return h.PausedWait >= 0 && (h.IsLibrary || mayGetMessages)
}

// maxLostKeepAlives ends a long wait. One is sent every second. A bad link loses a few in a row, and a NAT that has
// forgotten the connection loses all.
const maxLostKeepAlives = 15

// Due reports whether to close the old connection now. tcp is the kernel's data about it. Call Due at each NextPoll,
// until it returns true or data arrives on the old connection.
func (r *Replacement) Due(now time.Time, tcp connection.TCPEvidence, dial failover.DialResult) bool {
	d := &r.decision
	d.Old, d.New, d.SilentSince, d.Answered = r.Old, r.New, r.SilentSince, r.Answered
	d.MaxPause, d.IsPauseSet = r.PausedWait.Length, r.PausedWait.IsSet
	if r.PausedWait.IsSet { // it counts from the loss, like the wait for the only server
		d.MaxPause -= r.Answered.Sub(r.Loss.At)
	}
	d.Acknowledged = MayBePaused(r.Loss, tcp, dial)
	d.Dial, d.IsOrphaned, d.IsIdle, d.IsBalanced = dial, r.IsOrphaned, r.IsIdle, r.IsBalanced
	oldMayRun := r.Old.IsSame(r.New) || r.IsBalanced
	d.WaitsInFull = r.NeedsQueued && !r.IsIdle && oldMayRun && tcp.Probes < maxLostKeepAlives
	if d.Acknowledged && r.Loss.Cause == connection.CauseHostGone {
		d.HasSurvived = true
	}
	return d.Due(now, failover.TCP{
		Known: tcp.Known, Unacked: tcp.Unacked, Unsent: tcp.Unsent, Acked: tcp.Acked, Resent: tcp.Resent,
		Backoff: tcp.Backoff, Probes: tcp.Probes, WindowClosed: tcp.ZeroWindow, SinceAck: tcp.SinceAck, RTT: tcp.RTT,
	})
}

// WaitsInFull reports whether the last Due has waited for the messages of a network outage, and until when.
func (r *Replacement) WaitsInFull() (until time.Time, ok bool) {
	return r.decision.ResendDeadline(), r.decision.WaitsInFull && r.decision.HasSurvived
}

// IsCutOffAgain reports whether the old connection was acknowledged after a cut, and is not any more.
func (r *Replacement) IsCutOffAgain(tcp connection.TCPEvidence) bool {
	return r.decision.HasSurvived && hasUnansweredRepeats(tcp)
}

// WaitEvent returns the event that reports such a wait.
func WaitEvent(server string, attempt int, now, until time.Time) connection.Event {
	return connection.Event{
		Kind: connection.EventRetrying, At: now, Server: server, Attempt: attempt, Next: until, Err: clienterr.ErrAwaitsQueued,
	}
}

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
