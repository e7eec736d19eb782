package broker

import (
	"errors"
	"fmt"
	"strings"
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

var (
	errSameCluster = errors.New("server_name is the name of the hub's cluster, so choose another one")
	errMinVersion  = errors.New("the hub's min_version is above " + Version + ", so lower it or update the broker")
)

// peerError returns the error for the -ERR of a hub or a leaf node. It compares only the start of the text, because the
// rest may quote a client's subject.
func peerError(arg []byte) error {
	text := fmt.Sprintf("%.200s", arg)
	switch start := strings.TrimLeft(text, "'"); {
	case strings.HasPrefix(start, "Loop detected"):
		return fmt.Errorf("%w: %s", delivery.ErrLoop, text)
	case strings.HasPrefix(start, "remote leafnode has same cluster name"):
		return fmt.Errorf("%w: %s", errSameCluster, text)
	case strings.HasPrefix(start, "connection rejected since minimum version"):
		return fmt.Errorf("%w: %s", errMinVersion, text)
	}
	return fmt.Errorf("received -ERR %s", text)
}

// waitAfterRefusal returns the wait before the next attempt to connect, if that attempt would probably end with the same
// error. Otherwise it returns 0. The times are those of nats-server.
func waitAfterRefusal(err error) time.Duration {
	switch {
	case errors.Is(err, delivery.ErrLoop), errors.Is(err, errSameCluster):
		return 30 * time.Second
	case errors.Is(err, errMinVersion):
		return 5 * time.Second
	}
	return 0
}

// handlePeerError handles an -ERR. It returns an error only if the peer refuses the whole connection. A permissions
// violation is no such case: a hub also sends one for the destination of a client's trace, and keeps the connection.
func (lc *leafConn) handlePeerError(arg []byte) error {
	lc.errs.last = peerError(arg)
	if waitAfterRefusal(lc.errs.last) > 0 {
		return lc.errs.last
	}
	return nil
}

// logPeerError logs the last -ERR, after which the peer has kept the connection.
func (lc *leafConn) logPeerError() {
	e := &lc.errs
	if time.Since(e.loggedAt) >= peerErrorInterval {
		e.loggedAt = time.Now()
		lc.leaves.log.Warn("the other server of a leaf connection reports an error, so it may drop some messages or subscriptions: check its limits, permissions and log",
			append(lc.logAttrs(), "error", e.last)...)
	}
	e.last = nil
}
