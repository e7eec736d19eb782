package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/wire"
)

// prepare does everything that comes before CONNECT: INFO, the TLS handshake and the credentials. It returns the
// CONNECT line. connected is when TCP connected, and connectTime is how long that took: about one round trip.
//
// If prepare fails, stage describes how far the attempt came. After a timeout, the caller appends the limit to it:
// "connected, but no INFO came within 2 s".
func (d *dialer) prepare(ctx context.Context, c *conn, a *attempt, connected time.Time, connectTime time.Duration) (connect []byte, stage string, err error) {
	if d.cfg.TLSFirst && c.login.tls == nil {
		if err := d.handshake(c); err != nil {
			return nil, "connected, but the TLS handshake did not end", err
		}
	}
	if err := c.awaitInfo(); err != nil {
		stage = "connected, but no INFO came"
		mayWantTLSFirst := d.requiresTLS() && !d.cfg.TLSFirst // the server may be waiting for a TLS handshake
		if mayWantTLSFirst {
			// Give the same hint in both cases.
			stage += ", as with a broker that wants TLS first," // after a timeout; " within 2 s" follows
			err = &endBeforeInfo{err}                           // if the server has closed the connection
		}
		return nil, stage, err
	}
	c.login.infoLateness = max(0, c.LastHeard().Sub(connected)-connectTime)
	if a.leaveIfInfoLate && c.isTooBusyForTLS(a) {
		c.close(&connection.Loss{Cause: connection.CauseTimeout, Err: errLateInfo})
		return nil, "", c.loss
	}
	if err := d.encrypt(c); err != nil {
		return nil, "INFO came, but the TLS handshake did not end", err
	}
	connect, err = d.makeConnect(ctx, c)
	c.login.connectLine = len(connect) - len("CONNECT \r\n")
	if err != nil {
		return nil, "INFO came, but Config.Auth returned no credentials", err
	}
	return connect, "", nil
}

// identify returns the ID of the server at an address, or "" if no INFO arrives before ctx ends. It does not log in.
func (d *dialer) identify(ctx context.Context, s server, address string) string {
	nc, err := d.connect(ctx, address, new(dialSockets))
	if err != nil {
		return ""
	}
	c := newConn(d.core, nc, s)
	defer c.dismiss()
	defer context.AfterFunc(ctx, c.dismiss)()
	if d.cfg.TLSFirst && c.login.tls == nil {
		if err := d.handshake(c); err != nil {
			return ""
		}
	}
	if err := c.awaitInfo(); err != nil {
		return ""
	}
	return c.info.ServerID
}

// isTooBusyForTLS reports whether the client should spare the server a TLS handshake, because its INFO was late: see
// lateInfo.
func (c *conn) isTooBusyForTLS(a *attempt) bool {
	needsHandshake := c.login.tls == nil && c.info.TLSRequired
	isVigil := c.info.ReportsSilence // only Vigil's broker sets it
	if !needsHandshake || isVigil {  // Vigil's broker limits the number of handshakes itself
		return false
	}
	isUnusuallyLate := c.login.infoLateness > max(lateInfo, 4*a.usualLateness)
	return isUnusuallyLate && !isSameLateness(c.login.infoLateness, a.latenessWhenLeft)
}

// lateInfo is the delay of INFO that is still normal. INFO should arrive one round trip after TCP has connected. If it
// is late by more than lateInfo, and also much later than usual at this server, the server is busy. The client then
// closes the connection before the TLS handshake. A handshake costs the server hundreds of times more than INFO, and
// the work is wasted if the server does not finish in time.
//
// A server whose INFO is always late is not busy. For example, a server that also accepts clients with TLSFirst waits
// for a TLS handshake from the client before it sends INFO.
const lateInfo = 50 * time.Millisecond

// isSameLateness reports whether INFO was late by the same time twice. Then the server is not busy, but waits on
// purpose, as nats-server does if handshake_first is a duration. A busy server is late by a different time in each
// attempt.
func isSameLateness(late, before time.Duration) bool {
	return before > 0 && (late-before).Abs() <= max(late/20, 5*time.Millisecond)
}

// errLateInfo is the error if the client leaves a busy server before the TLS handshake.
var errLateInfo = errors.New("INFO came late: the server is too busy for a TLS handshake")

// endBeforeInfo is the error if TLS is required, and the connection ended before INFO. The server may have waited for a
// TLS handshake, and closed the connection when none came.
type endBeforeInfo struct{ error }

// Error returns a hint. Loss.Error appends it to its own text, which describes how the connection ended.
func (e *endBeforeInfo) Error() string {
	return "before any INFO, as with a broker that wants TLS first"
}

// Unwrap returns the network error.
func (e *endBeforeInfo) Unwrap() error { return e.error }

// awaitInfo reads INFO, which the server sends first.
func (c *conn) awaitInfo() error {
	op := &c.in.buffer.op
	for {
		ok, err := c.in.buffer.next(op)
		if err != nil {
			return c.failProtocol(err)
		}
		if ok {
			break
		}
		n, err := c.stream.Read(c.in.buffer.freeSpace())
		if n == 0 && err != nil {
			return err
		}
		c.in.buffer.add(n)
	}
	switch op.Kind {
	case wire.Info:
	case wire.Err:
		c.close(c.serverErrorLoss(string(bytes.Trim(op.Arg, "' ")), nil))
		return c.loss
	default:
		return c.failProtocol(fmt.Errorf("%v before INFO", op.Kind))
	}
	info, err := wire.ParseInfo(op.Arg)
	if err != nil {
		return c.failProtocol(err)
	}
	c.info, c.login.serverID = info, liveness.ServerID{Address: c.login.address, ID: info.ServerID}
	c.tracker.path.AddInfo(info.Port, info.ClientIP)
	return nil
}

// failProtocol closes the connection because the server does not follow the protocol.
func (c *conn) failProtocol(err error) error {
	c.close(&connection.Loss{Cause: connection.CauseProtocol, Err: err})
	return err
}

// Remark returns the text that Loss.Error appends to the cause.
func (e *endBeforeInfo) Remark() string { return e.Error() }
