package broker

import (
	"errors"
	"io"
	"net"
	"os"
)

// closeReason is why a client's connection was closed. The texts are those that
// nats-server shows in /connz.
type closeReason string

const (
	clientClosed    closeReason = "Client Closed"
	readError       closeReason = "Read Error"
	writeError      closeReason = "Write Error"
	protocolError   closeReason = "Protocol Violation"
	parseError      closeReason = "Parse Error"
	payloadExceeded closeReason = "Maximum Message Payload Exceeded"
	lineExceeded    closeReason = "Maximum Control Line Exceeded"
	badProtocol     closeReason = "Bad Client Protocol Version"
	needsHeaders    closeReason = "No Responders Requires Headers"
	unauthorized    closeReason = "Authentication Failure"
	tlsFailed       closeReason = "TLS Handshake Failure"
	userExpired     closeReason = "Authentication Expired"
	userRevoked     closeReason = "Credentials Revoked"
	accountFull     closeReason = "Maximum Account Connections Exceeded"
	tooManySubs     closeReason = "Maximum Subscriptions Exceeded"
	staleConnection closeReason = "Stale Connection"
	slowPending     closeReason = "Slow Consumer (Pending Bytes)"
	slowDeadline    closeReason = "Slow Consumer (Write Deadline)"
	authTimeout     closeReason = "Authentication Timeout"
	memoryBudget    closeReason = "Memory Budget Exceeded" // not in nats-server
	tooManyClients  closeReason = "Maximum Connections Exceeded"
	kicked          closeReason = "Kicked" // by the system account
	serverShutdown  closeReason = "Server Shutdown"
	finished        closeReason = "" // all output was sent; there was no error
)

// ending groups the close reasons for metrics and alerts.
type ending int

const (
	endedLeft     ending = iota // the client disconnected
	endedStale                  // it did not answer PINGs
	endedSlow                   // slow consumer
	endedMemory                 // it used too much of the broker's memory budget
	endedBroken                 // its connection failed
	endedRefused                // it was not allowed to connect or to stay
	endedProtocol               // protocol error
	endedShutdown               // the broker was stopped
	endingCount                 // the number of endings
)

// endingNames are the values of the label that distinguishes the endings in /metrics.
var endingNames = [endingCount]string{"left", "stale", "slow", "memory", "broken", "refused", "protocol", "shutdown"}

// ending returns the group of the close reason.
func (r closeReason) ending() ending {
	switch r {
	case clientClosed, finished:
		return endedLeft
	case staleConnection:
		return endedStale
	case slowPending, slowDeadline:
		return endedSlow
	case memoryBudget:
		return endedMemory
	case readError, writeError:
		return endedBroken
	case unauthorized, tlsFailed, userExpired, userRevoked, accountFull, tooManySubs, authTimeout, tooManyClients, kicked:
		return endedRefused
	case serverShutdown:
		return endedShutdown
	}
	return endedProtocol
}

func isTimeout(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }

// reason returns the close reason for a protocol error. Errors without a reason of their
// own are protocolError.
func (v *violation) reason() closeReason {
	switch {
	case v.text == textControlLine:
		return lineExceeded
	case v.text == textMaxPayload:
		return payloadExceeded
	case v.text == textInvalidProtocol:
		return badProtocol
	case v.text == textNoHeaders:
		return needsHeaders
	case v.text == textAccountConnections:
		return accountFull
	case v.text == textAuthTimeout:
		return authTimeout
	case v.text == textAuthorization:
		return unauthorized
	case errors.Is(v.cause, errPeerError):
		return parseError
	}
	return protocolError
}

// readReason returns the close reason for an error of a read.
func readReason(err error) closeReason {
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return clientClosed
	}
	return readError
}
