package broker

import (
	"cmp"
	"context"
	"slices"
	"sync"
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

// startHubDials returns nil if no dials are needed or possible: a leaf node has no port for its hub. Call stop in any case.
func (lc *leafConn) startHubDials() (dials *stale.HubDials, stop func()) {
	if lc.isLeafNode || lc.pausedWait < 0 || lc.TCP().Known {
		return nil, func() {}
	}
	dials = stale.NewHubDials(lc.raw, lc.raw.lastReadTime, lc.detectionTime, lc.pausedWait > 0)
	ctx, cancel := context.WithCancel(lc.leaves.lifetime)
	var running sync.WaitGroup
	running.Go(func() { dials.Run(ctx) }) // stop ends it, and waits for it
	return dials, func() {
		cancel()
		running.Wait()
	}
}

// awaitStalePeer is called when the peer is stale. It waits if the connection may work again, and reports whether data
// has arrived after silentSince. It returns false when ended is closed.
func (lc *leafConn) awaitStalePeer(silentSince time.Time, dials *stale.HubDials, ended <-chan struct{}) (resumed bool) {
	paused := lc.raw.path.get().PausedWait(lc.pausedWait)
	wait := stale.PeerWait{
		Replacement: failover.Replacement{
			Old: failover.ServerID{Address: lc.remote, ID: lc.info.ID}, SilentSince: silentSince,
			MaxPause: cmp.Or(lc.pausedWait, failover.DefaultPausedWait), IsPauseSet: paused.IsSet,
			Acknowledged: lc.TCP().Acknowledges(lc.detectionTime/2) || dials.LooksPaused(silentSince),
		},
		Began: time.Now(), DetectionTime: lc.detectionTime,
	}
	switch {
	case lc.pausedWait < 0, wait.Acknowledged && paused.Length == 0:
		return false
	case wait.Acknowledged:
		lc.leaves.log.Warn("a leaf connection is silent, but the other machine acknowledges data: waiting for the paused server", lc.logAttrs()...)
		resumed = lc.awaitData(&wait, dials, ended)
		if resumed {
			lc.leaves.log.Warn("the paused server of a leaf connection answers again", lc.logAttrs()...)
		}
	case lc.isLeafNode && paused.IsSet && !lc.TCP().Known:
		lc.leaves.log.Warn("a leaf node is silent, and this system does not show whether it is paused: waiting for paused_wait", lc.logAttrs()...)
		resumed = lc.awaitData(&wait, dials, ended)
	case lc.mayOutlastCut():
		lc.reportCutOff()
		resumed = lc.awaitData(&wait, dials, ended)
		if resumed {
			lc.reportConnected()
		}
	}
	return resumed
}

// mayOutlastCut reports whether to keep a connection whose data is not acknowledged. Only a leaf node does that, and only
// if the hub keeps its end, too. The account must have no other peer: its members of a queue group would get only a
// share of the messages.
func (lc *leafConn) mayOutlastCut() bool {
	isConnectedHub := !lc.isLeafNode && lc.leaf.hub.Load() == lc
	isOtherPeer := func(other *leafConn) bool { return other != lc && other.account == lc.account }
	return isConnectedHub && !lc.info.isVigil() && !slices.ContainsFunc(lc.leaves.conns(), isOtherPeer)
}

// awaitData reports whether data arrives before the wait is over. Meanwhile, a leaf node searches for a hub.
func (lc *leafConn) awaitData(wait *stale.PeerWait, dials *stale.HubDials, ended <-chan struct{}) bool {
	ctx, cancel := context.WithCancel(lc.leaves.lifetime)
	var search sync.WaitGroup
	defer search.Wait()
	defer cancel()
	found := make(chan *leafHandshake)
	if !lc.isLeafNode {
		search.Go(func() { lc.leaf.findHub(ctx, lc.addr, lc.raw.RemoteAddr().String(), found) }) // ends, and is waited for, when this function returns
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
		case s := <-found:
			next = nextHub{s.addr, s}
			wait.New, wait.Answered = failover.ServerID{Address: s.raw.RemoteAddr().String(), ID: s.info.ID}, time.Now()
		case <-pings.C:
			lc.sendPing()
		case <-steps.C:
		}
		unread, _ := lc.kernelQueues()
		if unread > 0 || lc.raw.lastReadTime().After(wait.SilentSince) {
			return true
		}
		wait.Dial = dials.Result(wait.SilentSince)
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

// findHub tries the addresses after a stale one in turn, and sends the first connection with an INFO to found. It does
// not log in, because two connections to the same cluster would be a loop. oldIP is the IP address and port of old.
func (l *leaf) findHub(ctx context.Context, old hubAddress, oldIP string, found chan<- *leafHandshake) {
	isAlias := func(a hubAddress) bool { return a.url.Host == oldIP && !a.equal(old) } // old was reached by its name
	all := slices.DeleteFunc(slices.Concat(l.configured, l.announcedHubs()), isAlias)
	if !slices.ContainsFunc(all, old.equal) { // the cluster has stopped announcing it
		all = append(all, old)
	}
	for address := old.next(all); ctx.Err() == nil; address = address.next(all) {
		s, err := dialHub(ctx, l.remote.Load(), address)
		if err == nil {
			select {
			case found <- s:
			case <-ctx.Done():
				_ = s.raw.Close()
			}
			return
		}
		if !address.equal(old) { // wait only after a whole round
			continue
		}
		select {
		case <-time.After(leafRetryFirst):
		case <-ctx.Done():
		}
	}
}
