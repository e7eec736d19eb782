package client

//vigil:pure

import (
	"bytes"
	"time"

	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
	"vigil/internal/wire"
)

// RestartWait is how long messages stay queued after a restart of the only server. All clients reconnect in random order,
// and a subscriber that returned after this client would miss its whole reconnect buffer. Vigil's subscribers try again
// within search.MaxWaitAtFirst, and the rest is for their login.
//
// The wait is shorter than the time for which Close waits, so that Close can still send the messages.
const RestartWait = search.MaxWaitAtFirst + 250*time.Millisecond

// firstDelay returns how long next must wait before it sends messages, when it replaces old. mu is held.
func (cl *Client) firstDelay(old, next *conn) time.Duration {
	hasLeftGroups := cl.subs.inGroups > 0 && old.info.Cluster != ""
	if cl.cfg.NoEcho && hasLeftGroups {
		// The PONG for the UNSUB speaks only for the old server. The new one would still send it the client's own
		// messages, and they would come back, or get lost.
		return liveness.SubscriptionSpread
	}
	hasMaxAge := cl.cfg.AwayAge > 0 // the wait could exceed it
	if hasRestarted(old, next) && !hasMaxAge && cl.out.needsSubscribers() {
		return RestartWait
	}
	return 0
}

// hasRestarted reports whether next goes to a new process in the place of old, outside a cluster. A container often
// returns with its old name and a new IP address.
func hasRestarted(old, next *conn) bool {
	isSamePlace := next.server.address == old.server.address || next.login.address == old.login.address
	isNewProcess := next.login.serverID.ID != old.login.serverID.ID
	return isSamePlace && isNewProcess && next.info.Cluster == ""
}

// needsSubscribers reports whether a queued message would be lost without a sign if it had no subscriber. A request gets
// "no responders" in that case, and JetStream's acks are for the server itself.
func (q *outQueue) needsSubscribers() bool {
	isFound := false
	for _, c := range q.chunks {
		c.each(func(_, _ int, op *wire.Op) {
			if len(op.Reply) == 0 && !bytes.HasPrefix(op.Subject, []byte("$JS.")) {
				isFound = true
			}
		})
		if isFound {
			return true
		}
	}
	return false
}
