package connection

//vigil:pure

import (
	"strconv"
	"time"

	"vigil/heartbeat"
)

// Cause is the reason why a connection ended, or why an attempt to connect failed. Print it to get it in words.
type Cause uint8

// The causes. For those marked "stale" there was no error: the connection looked healthy, but the
// broker did not answer. [Cause.Stale] returns true for them.
const (
	// CauseUnknown: a network error that fits no other cause.
	CauseUnknown Cause = iota
	// CauseClosed: the broker closed the connection (TCP FIN). That happens when it is stopped or killed, but its
	// machine keeps running.
	CauseClosed
	// CauseReset: the broker's machine rejected the connection (TCP RST), for example after a reboot, when it no longer
	// knows the connection.
	CauseReset
	// CauseRefused: no program listens at that address. Only attempts to connect have this cause.
	CauseRefused
	// CauseTimeout: an attempt to connect took too long, see Config.AttemptTimeout. Or the client left a broker in lame
	// duck mode, and the broker did not confirm that in time.
	CauseTimeout
	// CauseHostGone, stale: the broker's machine does not acknowledge the data that is sent to it. It is down, or the
	// network is cut.
	CauseHostGone
	// CauseFrozen, stale: the broker's machine acknowledges data, but the broker does not answer. Its process is
	// stopped or hangs. Or a proxy acknowledges the data, although the broker behind it is gone.
	CauseFrozen
	// CauseNotReading, stale: the broker's machine is alive, but the broker does not read. The receive buffer of its
	// machine is full.
	CauseNotReading
	// CauseUnheard, stale: the broker still sends, but receives nothing from this client. The
	// network is cut in one direction, from here to the broker.
	CauseUnheard
	// CauseStalled, stale: data arrives, but cannot be read because a packet before it is lost again and again. Most
	// often the network passes small packets and drops large ones: an MTU black hole, RFC 2923, section 2.1. Detected
	// only on Linux.
	CauseStalled
	// CauseNotDelivering, stale: the broker answers PINGs, but does not deliver messages. Detected only with
	// Config.RoutedProbe or subscriber.Redundant, or if Replay or Store reach JetStream only through another server.
	CauseNotDelivering
	// CauseStale, stale: the broker does not answer, and the kernel's data is missing or shows no reason.
	// To test for any stale connection, call [Cause.Stale].
	CauseStale
	// CauseServerError: the broker reported an error with -ERR and closed the connection. Loss.Text has the error.
	CauseServerError
	// CauseAuth: the broker does not accept the login, or no longer accepts it, or the credentials could not be read.
	// Loss.Err is an *AuthError.
	CauseAuth
	// CauseTLS: the broker does not offer TLS where it is required, or the handshake failed, because of a certificate
	// for example. Loss.Err is a *TLSError, or wraps ErrNoTLS.
	CauseTLS
	// CauseProtocol: the data that arrived is not the NATS protocol.
	CauseProtocol
	// CauseLameDuck: the broker entered lame duck mode: it will stop soon. So the client moved to another broker. With
	// the guard or the proxy, the broker may have closed the connection.
	CauseLameDuck
	// CauseUser: Close was called.
	CauseUser
)

var causeNames = [...]string{
	CauseUnknown:       "network error",
	CauseClosed:        "closed by peer",
	CauseReset:         "reset by peer",
	CauseRefused:       "connection refused",
	CauseTimeout:       "no answer",
	CauseHostGone:      "host or network gone",
	CauseFrozen:        "server process hangs",
	CauseNotReading:    "server does not read (TCP zero window)",
	CauseUnheard:       "server sends, but receives nothing from us",
	CauseStalled:       "received data cannot be read: a TCP segment before it is lost again and again",
	CauseNotDelivering: "server answers PINGs, but does not deliver messages",
	CauseStale:         "server does not answer",
	CauseServerError:   "server error",
	CauseAuth:          "not authorized",
	CauseTLS:           "TLS failed",
	CauseProtocol:      "protocol violation",
	CauseLameDuck:      "server is about to stop (lame duck)",
	CauseUser:          "closed by the user",
}

// String returns the cause in words: "host or network gone".
func (c Cause) String() string {
	if int(c) < len(causeNames) {
		return causeNames[c]
	}
	return "Cause(" + strconv.Itoa(int(c)) + ")"
}

var causeKeys = [...]string{
	CauseUnknown: "unknown", CauseClosed: "closed", CauseReset: "reset", CauseRefused: "refused", CauseTimeout: "timeout",
	CauseHostGone: "host_gone", CauseFrozen: "frozen", CauseNotReading: "not_reading", CauseUnheard: "unheard", CauseStalled: "stalled",
	CauseNotDelivering: "not_delivering", CauseStale: "stale", CauseServerError: "server_error", CauseAuth: "auth", CauseTLS: "tls",
	CauseProtocol: "protocol", CauseLameDuck: "lame_duck", CauseUser: "user",
}

// Key returns the cause as one word for metrics and logs: "host_gone" for CauseHostGone. This word never changes in
// later versions. It is empty for an unknown value.
func (c Cause) Key() string {
	if int(c) < len(causeKeys) {
		return causeKeys[c]
	}
	return ""
}

// Stale reports whether the connection looked healthy, but the broker did not answer.
func (c Cause) Stale() bool {
	switch c {
	case CauseHostGone, CauseFrozen, CauseNotReading, CauseUnheard, CauseStalled, CauseNotDelivering, CauseStale:
		return true
	}
	return false
}

// ackTolerance is the possible error of TCPEvidence.SinceAck: the kernel's clock has ticks of up to 10 ms.
const ackTolerance = 10 * time.Millisecond

// CauseOfSilence returns the likely reason why a peer does not answer. Both arguments should be from the same moment. If
// tcp does not show the reason, the result is CauseStale.
//
// It can return CauseUnheard only if tcp.Arrived is set. To set it, store a TCPEvidence when the first probe is
// unanswered. Later, get a current one, and pass current.Since(stored): see [TCPEvidence.Since].
func CauseOfSilence(silence heartbeat.Evidence, tcp TCPEvidence) Cause {
	if !tcp.Known {
		return CauseStale
	}
	// The peer's kernel is alive if an acknowledgement has arrived since the first probe. If no probe was sent, the
	// acknowledgement must have arrived since the last data.
	sinceProbe := silence.Silence
	if silence.Probes > 0 {
		sinceProbe = silence.Silence - silence.FirstProbe.Sub(silence.LastHeard)
	}
	isAckRecent := tcp.SinceAck <= sinceProbe+ackTolerance
	// SinceAck is too long if an overloaded program has asked its kernel late. The counters need no clock.
	hasAckedAll := silence.Probes > 0 && tcp.Arrived > 0 && tcp.Unacked == 0 && tcp.Unsent == 0
	acknowledged := isAckRecent || hasAckedAll
	// If the peer reads more slowly than we send, its TCP window closes for a moment again and again. That does not
	// count as closed. If the window stays closed, our kernel sends window probes, and Backoff increases.
	windowClosed := tcp.ZeroWindow && tcp.Backoff > 0
	switch {
	// The window is closed, and the peer's kernel still answers window probes. One unanswered probe is normal, because
	// Linux answers at most two a second.
	case windowClosed && tcp.Probes < 2 && tcp.SinceAck+ackTolerance < silence.Silence:
		return CauseNotReading
	// Data has arrived, but this program cannot read it: a segment before it is missing.
	case acknowledged && !windowClosed && tcp.Unread > 0:
		return CauseStalled
	// Our data is not acknowledged, although it was sent again.
	case tcp.Unacked > 0 && (tcp.Backoff > 0 || tcp.Retransmits > 0):
		if tcp.Arrived > 0 && !acknowledged {
			return CauseUnheard
		}
		return CauseHostGone
	// The peer's kernel answers, but not its program.
	case acknowledged && !windowClosed && !haveAcksStopped(silence, tcp):
		return CauseFrozen
	case tcp.Unacked > 0 || windowClosed:
		return CauseHostGone
	// Our own machine cannot send, for example because it has no route.
	case tcp.Unsent > 0 && tcp.Backoff > 0:
		return CauseHostGone
	}
	return CauseStale
}

// maxAckDelay is how long a kernel may delay an acknowledgement (RFC 9293, section 3.8.6.3).
const maxAckDelay = 500 * time.Millisecond

// haveAcksStopped reports whether the acknowledgement of a probe is overdue. TCP may not have resent anything yet: each
// new segment restarts its timer, until the congestion window is full.
func haveAcksStopped(silence heartbeat.Evidence, tcp TCPEvidence) bool {
	if silence.Probes < 2 || tcp.Unacked < 2 { // one segment may have been sent just now
		return false
	}
	lastAck := silence.LastHeard.Add(silence.Silence - tcp.SinceAck)
	if !silence.LastProbe.After(lastAck) {
		return false
	}
	// The next probe was sent at most one interval after that acknowledgement, unless this program was late.
	interval := silence.LastProbe.Sub(silence.FirstProbe) / time.Duration(silence.Probes-1)
	probeAge := tcp.SinceAck - interval - silence.Late
	return probeAge > maxAckDelay+tcp.RTT
}
