package closing

import (
	"errors"
	"io"
	"net"
)

// Reason is why a client's connection was closed. The texts are those that
// nats-server shows in /connz.
type Reason string

const (
	ClientClosed    Reason = "Client Closed"
	ReadError       Reason = "Read Error"
	WriteError      Reason = "Write Error"
	ProtocolError   Reason = "Protocol Violation"
	parseError      Reason = "Parse Error"
	payloadExceeded Reason = "Maximum Message Payload Exceeded"
	lineExceeded    Reason = "Maximum Control Line Exceeded"
	badProtocol     Reason = "Bad Client Protocol Version"
	needsHeaders    Reason = "No Responders Requires Headers"
	Unauthorized    Reason = "Authentication Failure"
	TLSFailed       Reason = "TLS Handshake Failure"
	UserExpired     Reason = "Authentication Expired"
	UserRevoked     Reason = "Credentials Revoked"
	AccountFull     Reason = "Maximum Account Connections Exceeded"
	TooManySubs     Reason = "Maximum Subscriptions Exceeded"
	StaleConnection Reason = "Stale Connection"
	SlowPending     Reason = "Slow Consumer (Pending Bytes)"
	SlowDeadline    Reason = "Slow Consumer (Write Deadline)"
	AuthTimeout     Reason = "Authentication Timeout"
	MemoryBudget    Reason = "Memory Budget Exceeded" // not in nats-server
	TooManyClients  Reason = "Maximum Connections Exceeded"
	Kicked          Reason = "Kicked" // by the system account
	ServerShutdown  Reason = "Server Shutdown"
	ReplacedByNewer Reason = "Duplicate Remote LeafNode Connection" // also the text of the -ERR
	Finished        Reason = ""                                     // all output was sent; there was no error
)

// ending groups the close reasons for metrics and alerts.
type ending int

const (
	endedLeft     ending = iota // the client disconnected
	EndedStale                  // it did not answer PINGs
	EndedSlow                   // slow consumer
	endedMemory                 // it used too much of the broker's memory budget
	endedBroken                 // its connection failed
	endedRefused                // it was not allowed to connect or to stay
	endedProtocol               // protocol error
	endedShutdown               // the broker was stopped
	EndingCount                 // the number of endings
)

// EndingNames are the values of the label that distinguishes the endings in /metrics.
var EndingNames = [EndingCount]string{"left", "stale", "slow", "memory", "broken", "refused", "protocol", "shutdown"}

// Ending returns the group of the close reason.
func (r Reason) Ending() ending {
	switch r {
	case ClientClosed, Finished:
		return endedLeft
	case StaleConnection:
		return EndedStale
	case SlowPending, SlowDeadline:
		return EndedSlow
	case MemoryBudget:
		return endedMemory
	case ReadError, WriteError:
		return endedBroken
	case Unauthorized, TLSFailed, UserExpired, UserRevoked, AccountFull, TooManySubs, AuthTimeout, TooManyClients, Kicked:
		return endedRefused
	case ServerShutdown:
		return endedShutdown
	}
	return endedProtocol
}

// ReadReason returns the close reason for an error of a read.
func ReadReason(err error) Reason {
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return ClientClosed
	}
	return ReadError
}
