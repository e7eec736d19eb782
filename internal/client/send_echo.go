package client

import (
	"fmt"
	"strconv"
	"sync/atomic"

	"vigil/connection"
	"vigil/internal/protocol/wire"
)

// echoCheck is the state for Config.RoutedProbe. A server may answer PINGs and yet deliver no messages. So the client
// publishes messages to an inbox of its own, each followed by a PING. The server delivers the message before it sends
// the PONG. If the message has not arrived when the PONG does, it is lost.
type echoCheck struct {
	subject      string        // the inbox
	lastReturned atomic.Uint64 // number of the last message that came back

	// Guarded by core.mu.
	lastSent uint64 // number of the last message sent
	lost     int    // how many in a row did not come back
}

// maxEchoesLost is the number of lost messages in a row after which the client closes the connection. A server that has
// just reached a limit may drop a single message.
const maxEchoesLost = 2

// receiveEcho is the handler of the inbox.
func (cl *Client) receiveEcho(op *wire.Op) {
	cl.Uncount()
	if n, err := strconv.ParseUint(string(op.Payload()), 10, 64); err == nil {
		cl.echo.lastReturned.Store(n)
	}
}

// appendMessage appends the next message to the inbox. It returns the message's number, and the size of its control
// line. mu is held.
func (e *echoCheck) appendMessage(dst []byte) (ops []byte, number uint64, lineSize int) {
	e.lastSent++
	payload := strconv.AppendUint(nil, e.lastSent, 10)
	return wire.AppendPub(dst, e.subject, "", payload), e.lastSent, lengthOfPub(len(e.subject), 0, 0, len(payload))
}

// handlePong is called with the PONG after message n. It returns a loss if too many messages did not come back. mu is
// held.
func (e *echoCheck) handlePong(n uint64) *connection.Loss {
	if e.lastReturned.Load() >= n {
		e.lost = 0
		return nil
	}
	e.lost++
	if e.lost < maxEchoesLost {
		return nil
	}
	e.lost = 0
	return &connection.Loss{Cause: connection.CauseNotDelivering, Err: fmt.Errorf("%d messages to ourselves in a row did not come back", maxEchoesLost)}
}
