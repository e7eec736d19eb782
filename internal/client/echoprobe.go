package client

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"vigil/connection"
	"vigil/internal/wire"
)

// echoProbe is the state for Config.RoutedProbe. A server may answer PINGs and yet deliver no messages. So the client
// publishes messages to an inbox of its own, each followed by a PING. The server delivers the message before it sends
// the PONG. If the message has not arrived when the PONG does, it is lost.
type echoProbe struct {
	subject      string        // the inbox
	lastReturned atomic.Uint64 // number of the last message that came back

	// Guarded by client.mu.
	lastSent uint64 // number of the last message sent
	lost     int    // how many in a row did not come back
}

// maxEchoesLost is the number of lost messages in a row after which the client closes the connection. A server that has
// just reached a limit may drop a single message.
const maxEchoesLost = 2

// startEcho subscribes to the inbox of the echo probe.
func (cl *Client) startEcho() {
	cl.echo.subject = cl.cfg.InboxPrefix + "." + rand.Text()
	cl.subs.add(cl.echo.subject, "", OnLeave, func(op *wire.Op) {
		if n, err := strconv.ParseUint(string(op.Payload()), 10, 64); err == nil {
			cl.echo.lastReturned.Store(n)
		}
	})
}

// appendEcho appends a message to the client's own inbox, and a PING. mu is held.
func (c *conn) appendEcho(dst []byte, now time.Time) []byte {
	p := &c.client.echo
	p.lastSent++
	dst = wire.AppendPub(dst, p.subject, "", strconv.AppendUint(nil, p.lastSent, 10))
	c.tracker.recordLine(lengthOfPub(len(p.subject), 0, 0, countDigits(int(p.lastSent))), nil)
	dst = c.appendPing(dst, now)
	c.tracker.addPing(now, nil)
	c.tracker.waiting[len(c.tracker.waiting)-1].echo = p.lastSent
	return dst
}

// handlePong is called with the PONG after message n. It returns a loss if too many messages did not come back. mu is
// held.
func (p *echoProbe) handlePong(n uint64) *connection.Loss {
	if p.lastReturned.Load() >= n {
		p.lost = 0
		return nil
	}
	if p.lost++; p.lost < maxEchoesLost {
		return nil
	}
	p.lost = 0
	return &connection.Loss{Cause: connection.CauseNotDelivering, Err: fmt.Errorf("%d messages to ourselves in a row did not come back", maxEchoesLost)}
}
