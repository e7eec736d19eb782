package broker

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"vigil/internal/failover"
)

// This file decides about a peer that answers no PINGs while its kernel acknowledges them. Its process is paused, and will
// deliver all messages afterwards, unless the broker closes the connection.

const (
	// defaultPausedWait is the default of PausedWait, as in Vigil's clients.
	defaultPausedWait = 5 * time.Second
	// maxLonePause limits the wait for a paused hub while no other server answers. It is the time that a silent client
	// has by default. Afterwards, requests get "no responders", and monitoring shows the problem.
	maxLonePause = 30 * time.Second
	// During a pause, the broker decides every pauseStep, and sends a PING every pausePingInterval. Without new data, TCP
	// would not show that the machine has failed, too.
	pauseStep, pausePingInterval = 20 * time.Millisecond, 300 * time.Millisecond
)

// awaitPausedPeer is called when the peer is stale. It waits if the peer is only paused, and reports whether data has
// arrived after silentSince. It returns false when ended is closed.
func (lc *leafConn) awaitPausedPeer(silentSince time.Time, ended <-chan struct{}) (resumed bool) {
	acknowledges := func(tcp failover.TCP) bool { return tcp.Acknowledges(lc.detectionTime / 2) }
	if lc.pausedWait < 0 || lc.isBehindProxy() || !acknowledges(lc.TCP()) {
		return false
	}
	lc.leaves.log.Warn("a leaf connection is silent, but the other machine acknowledges data: waiting for the paused server", lc.logAttrs()...)

	ctx, cancel := context.WithCancel(lc.leaves.lifetime)
	var search sync.WaitGroup
	defer search.Wait()
	defer cancel()
	found := make(chan failover.ServerID, 1)
	if lc.isLeafNode {
		found <- failover.ServerID{} // a hub has nothing to search for, so the time begins at once
	} else {
		search.Go(func() { lc.leaf.findHub(ctx, lc.addr, found) }) // ends, and is waited for, when this function returns
	}

	decision := failover.Replacement{
		Old: failover.ServerID{Address: lc.remote, ID: lc.info.ID}, Acknowledged: true, SilentSince: silentSince, MaxPause: lc.pausedWait,
	}
	steps, pings := time.NewTicker(pauseStep), time.NewTicker(pausePingInterval)
	defer steps.Stop()
	defer pings.Stop()
	for {
		select {
		case <-ended:
			return false
		case decision.New = <-found:
			decision.Answered = time.Now()
		case <-pings.C:
			lc.sendPing()
		case <-steps.C:
		}
		unread, _ := lc.kernelQueues()
		if unread > 0 || lc.raw.lastReadTime().After(decision.SilentSince) {
			lc.leaves.log.Warn("the paused server of a leaf connection answers again", lc.logAttrs()...)
			return true
		}
		now, tcp := time.Now(), lc.TCP()
		isOver := !acknowledges(tcp) || now.Sub(decision.SilentSince) >= max(maxLonePause, lc.pausedWait)
		if !decision.Answered.IsZero() {
			isOver = decision.Due(now, tcp) || tcp.IsUnanswered()
		}
		if isOver {
			return false
		}
	}
}

// isBehindProxy reports whether the acknowledgements come from a proxy on this machine, and say nothing about the hub: the
// connection goes to a loopback address, but the hub's INFO has another port.
func (lc *leafConn) isBehindProxy() bool {
	to, ok := lc.raw.RemoteAddr().(*net.TCPAddr)
	return ok && to.IP.IsLoopback() && lc.info.Port != 0 && lc.info.Port != to.Port
}

// findHub tries the addresses after a paused one in turn, and sends the first server that answers to found. It does not
// log in, because two connections to the same cluster would be a loop.
func (l *leaf) findHub(ctx context.Context, paused hubAddress, found chan<- failover.ServerID) {
	all := slices.Concat(l.configured, l.announcedHubs())
	for address := paused.next(all); ctx.Err() == nil; address = address.next(all) {
		s, err := dialHub(ctx, l.remote.Load(), address)
		if err == nil {
			_ = s.raw.Close()
			found <- failover.ServerID{Address: s.raw.RemoteAddr().String(), ID: s.info.ID}
			return
		}
		select {
		case <-time.After(leafRetryFirst):
		case <-ctx.Done():
		}
	}
}
