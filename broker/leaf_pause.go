package broker

import (
	"cmp"
	"slices"
	"time"

	"vigil/broker/internal/stale"
	"vigil/internal/failover"
)

// This file keeps the connection to a stale peer whose process is paused, or to a hub while the network is cut. The peer
// will deliver all messages afterwards, unless the broker closes the connection.

const (
	// During a pause, the broker decides every pauseStep, and sends a PING every pausePingInterval. Without new data, TCP
	// would not show that the machine has failed, too.
	pauseStep, pausePingInterval = 20 * time.Millisecond, 300 * time.Millisecond
)

// awaitStalePeer is called when the peer is stale. It waits if the connection may work again, and reports whether data
// has arrived after silentSince. It returns false when ended is closed.
func (lc *leafConn) awaitStalePeer(silentSince time.Time, ended <-chan struct{}) (resumed bool) {
	search := lc.newHubSearch()
	defer search.stop()
	paused := lc.raw.path.get().PausedWait(lc.pausedWait)
	wait := stale.PeerWait{
		Old: failover.ServerID{Address: lc.remote, ID: lc.info.ID}, SilentSince: silentSince,
		MaxPause: cmp.Or(lc.pausedWait, failover.DefaultPausedWait), IsPauseSet: paused.IsSet,
		Acknowledged: lc.TCP().Acknowledges(lc.detectionTime / 2),
		Began:        time.Now(), DetectionTime: lc.detectionTime, ClosesInCut: lc.info.isVigil(),
	}
	needsDial := !lc.isLeafNode && paused.Length > 0 && !lc.TCP().Known // a leaf node has no port for its hub
	if needsDial {
		wait.Acknowledged = search.startAtOldHub()
	}
	mayAcceptLater := needsDial && paused.IsSet // not by default: the wait delays "no responders" if the hub is dead
	switch {
	case lc.hasDataAfter(silentSince):
		return true
	case lc.pausedWait < 0, wait.Acknowledged && paused.Length == 0:
		return false
	case wait.Acknowledged:
		lc.leaves.log.Warn("a leaf connection is silent, but the other machine acknowledges data: waiting for the paused server", lc.logAttrs()...)
		resumed = lc.awaitData(&wait, search, ended)
		if resumed {
			lc.leaves.log.Warn("the paused server of a leaf connection answers again", lc.logAttrs()...)
		}
	case lc.isLeafNode && paused.IsSet && !lc.TCP().Known:
		lc.leaves.log.Warn("a leaf node is silent, and this system does not show whether it is paused: waiting for paused_wait", lc.logAttrs()...)
		resumed = lc.awaitData(&wait, search, ended)
	case lc.isOnlyHub() && (!wait.ClosesInCut || mayAcceptLater):
		lc.reportCutOff()
		resumed = lc.awaitData(&wait, search, ended)
		if resumed {
			lc.reportConnected()
		}
	default:
		lc.next = search.poll()
	}
	return resumed
}

func (lc *leafConn) hasDataAfter(silentSince time.Time) bool {
	unread, _ := lc.kernelQueues()
	return unread > 0 || lc.raw.lastReadTime().After(silentSince)
}

// isOnlyHub reports whether the peer is a hub, and the account has no other peer. Only then may the broker keep a connection
// without evidence of a pause: another peer's members of a queue group would get only a share of the messages.
func (lc *leafConn) isOnlyHub() bool {
	isConnectedHub := !lc.isLeafNode && lc.dialer.hub.Load() == lc
	isOtherPeer := func(other *leafConn) bool { return other != lc && other.account == lc.account }
	return isConnectedHub && !slices.ContainsFunc(lc.leaves.conns(), isOtherPeer)
}

// awaitData reports whether data arrives before the wait is over. Meanwhile, a leaf node searches for a hub.
func (lc *leafConn) awaitData(wait *stale.PeerWait, search *hubSearch, ended <-chan struct{}) bool {
	if !lc.isLeafNode {
		search.start()
	} else if wait.Acknowledged {
		wait.Answered = wait.Began // a hub has nothing to search for, so the time begins at once
	}

	steps, pings := time.NewTicker(pauseStep), time.NewTicker(pausePingInterval)
	defer steps.Stop()
	defer pings.Stop()
	var next nextHub
	defer next.closeConn()
	for {
		select {
		case <-ended:
			return false
		case s := <-search.found:
			isNew := wait.AddAnswer(time.Now(), failover.ServerID{Address: s.raw.RemoteAddr().String(), ID: s.info.ID})
			if isNew {
				next = nextHub{s.addr, s}
			} else {
				_ = s.raw.Close()
			}
		case <-pings.C:
			lc.sendPing()
		case <-steps.C:
		}
		if lc.hasDataAfter(wait.SilentSince) {
			return true
		}
		wait.Dial = search.updateDials(time.Now())
		isOver := wait.Step(time.Now(), lc.TCP())
		if isOver {
			lc.next, next = next, nextHub{}
			return false
		}
		next.closeConn() // the server would not wait long for the login
	}
}

// nextHub is a server that has answered while the hub was stale. It is zero if no server has answered.
type nextHub struct {
	address hubAddress
	conn    *leafHandshake // before the login; nil if it is closed
}

func (n *nextHub) closeConn() {
	if n.conn != nil {
		_ = n.conn.raw.Close()
		n.conn = nil
	}
}
