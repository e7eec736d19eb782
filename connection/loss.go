package connection

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"vigil/heartbeat"
	"vigil/internal/base/errno"
	"vigil/internal/base/humantime"
	"vigil/internal/base/units"
)

// Loss describes why a connection was lost, or why an attempt to connect failed. It is an error whose text is one
// sentence, and a net.Error. Do not change it: all its receivers share it.
type Loss struct {
	Cause Cause
	// Server is the broker's URL, without credentials.
	Server string
	// At is when the client detected the loss.
	At time.Time

	// Evidence has the time for which the broker had been silent, and the number of unanswered probes. Set for stale
	// causes.
	Evidence heartbeat.Evidence
	// TCP is the state of the TCP connection in the operating system. Set for stale causes.
	TCP TCPEvidence
	// Answering is the URL of a broker that answered on a new connection while this one was silent, empty if none did.
	// If it is the same broker, only this connection was lost: a NAT or a firewall has forgotten it, for example. Only
	// the Loss of an EventResumed has it, since the client looks for a broker after the EventLost.
	Answering string
	// PeerHeard is when the broker last received data from this client, by this client's clock. Set for CauseUnheard.
	// Only Vigil's own broker reports it.
	PeerHeard time.Time

	// Text is the -ERR of the broker, without quotes. It is empty if the broker sent no -ERR.
	Text string
	// Err is the underlying error, of the network or the protocol for example. It may be nil.
	Err error
}

// Error returns the cause and its evidence as one readable sentence, without the
// server:
//
//	stale connection, host or network gone (last data 1.80 s ago, 12 PINGs unanswered)
func (l *Loss) Error() string {
	switch {
	case l.Cause == CauseUnheard && !l.PeerHeard.IsZero():
		return fmt.Sprintf("stale connection, %v (it reports that our last data arrived %s ago)", CauseUnheard, humantime.Text(l.At.Sub(l.PeerHeard)))
	case l.Cause == CauseUnheard && l.TCP.Arrived == 0:
		return fmt.Sprintf("stale connection, %v (%s)", l.Cause, units.Count(int64(l.TCP.Retransmits), "retransmission"))
	case l.Cause == CauseNotDelivering:
		return fmt.Sprintf("stale connection, %v: %v", l.Cause, l.Err)
	case l.Cause.Stale():
		text := fmt.Sprintf("stale connection, %v (last data %s ago, %s unanswered",
			l.Cause, humantime.Text(l.Evidence.Silence), units.Count(int64(l.Evidence.Probes), "PING"))
		if l.Answering != "" {
			text += "; " + l.Answering + " answers on a new connection"
		}
		return text + ")"
	case l.Cause == CauseServerError:
		text := "server error: '" + l.Text + "'"
		if err, ok := errors.AsType[remarker](l.Err); ok {
			text += "; " + err.Remark()
		}
		return text
	}
	switch l.Cause {
	case CauseUnknown, CauseProtocol, CauseTimeout, CauseAuth, CauseTLS:
		if l.Err != nil {
			return l.Cause.String() + ": " + l.Err.Error()
		}
	}
	if err, ok := errors.AsType[remarker](l.Err); ok {
		return l.Cause.String() + " " + err.Remark()
	}
	return l.Cause.String()
}

// remarker is an error that adds a remark to the cause of its Loss. With the remark "before INFO", the text of the Loss
// is "closed by peer before INFO".
type remarker interface {
	error
	Remark() string
}

// Unwrap returns Err.
func (l *Loss) Unwrap() error { return l.Err }

// Timeout reports whether there was no answer in time: it is true for the stale causes and for
// CauseTimeout. It is part of net.Error.
func (l *Loss) Timeout() bool { return l.Cause.Stale() || l.Cause == CauseTimeout }

// Temporary returns true: the client tries to connect again. It is part of net.Error.
func (l *Loss) Temporary() bool { return true }

// CauseOfError returns the cause for an error of a net.Conn or a dial. It returns CauseUnknown for all other errors.
func CauseOfError(err error) Cause {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return CauseClosed
	case errno.IsReset(err):
		return CauseReset
	case errno.IsRefused(err):
		return CauseRefused
	case isAlert(err):
		return CauseTLS
	}
	return CauseUnknown
}

// isAlert reports whether the peer ended TLS with an alert. With TLS 1.3, an alert that refuses our certificate arrives
// after the handshake.
func isAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}
