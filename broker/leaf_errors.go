package broker

import (
	"errors"
	"time"

	"vigil/broker/internal/delivery"
)

// peerErrors has the -ERRs of a peer. As in nats-server, an -ERR does not end the connection: the peer may only have
// refused one subscription. After a fatal error, the peer closes the connection itself.
type peerErrors struct {
	// last is set from an -ERR until the next other operation. If the connection ends meanwhile, it is the cause.
	last     error
	loggedAt time.Time
}

// peerErrorInterval is the least time between two log records for the -ERRs of a connection. At its limit of
// subscriptions, a hub sends one for each further subscription.
const peerErrorInterval = time.Minute

// handlePeerError handles an -ERR. It returns an error for a loop, which duplicates messages while it lasts, and for a
// permissions violation, after which the hub may send more data before it closes the connection.
func (lc *leafConn) handlePeerError(arg []byte) error {
	lc.errs.last = hubError(arg)
	if errors.Is(lc.errs.last, delivery.ErrLoop) || errors.Is(lc.errs.last, errHubPermissions) {
		return lc.errs.last
	}
	return nil
}

// logPeerError logs the last -ERR, after which the peer has kept the connection.
func (lc *leafConn) logPeerError() {
	e := &lc.errs
	if time.Since(e.loggedAt) >= peerErrorInterval {
		e.loggedAt = time.Now()
		lc.leaves.log.Warn("the other server of a leaf connection reports an error, so some subscriptions may get no messages: check its limits and its log",
			append(lc.logAttrs(), "error", e.last)...)
	}
	e.last = nil
}
