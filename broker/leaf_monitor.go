package broker

import (
	"errors"
	"math"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/delivery"
	"vigil/broker/internal/monitor"
)

// describe returns the state of each LeafRemote, and the connected leaf nodes.
func (ls *leaves) describe() []monitor.Leaf {
	var list []monitor.Leaf
	for _, l := range ls.allRemotes() {
		remote := l.remote.Load()
		state := monitor.Leaf{Account: remote.account(), DenyImports: remote.DenyImports, DenyExports: remote.DenyExports}
		for _, a := range l.configured {
			state.Hosts = append(state.Hosts, a.url.Host)
		}
		if lc := l.hub.Load(); lc != nil && !lc.isCutOff.Load() {
			state.Conn = lc.describeLeafConn()
			state.Conn.SomeSubs, state.Conn.ListSubs = lc.someSubs, lc.listSubs
		} else if problem := l.problem.Load(); problem != nil {
			state.Problem = *problem
		}
		list = append(list, state)
	}
	for _, n := range ls.leafNodes() {
		state := monitor.Leaf{Account: n.account.name, Accepted: true, Isolated: n.Isolated, Conn: n.describeLeafConn()}
		state.Conn.SomeSubs, state.Conn.ListSubs = n.someSubs, n.listSubs
		list = append(list, state)
	}
	return list
}

func (lc *leafConn) describeLeafConn() *monitor.Conn {
	info := lc.describe(time.Now())
	info.Kind, info.LastActivity = "Leafnode", lc.raw.lastReadTime().UTC()
	info.NumSubs = uint32(min(uint64(lc.CountSubs()), math.MaxUint32))
	return info
}

// reportConnected shows a new connection to a hub in the monitoring, the log and the system account.
func (lc *leafConn) reportConnected() {
	ls := lc.leaves
	ls.mu.Lock()
	lc.dialer.hub.Store(lc)
	lc.isCutOff.Store(false)
	ls.mu.Unlock()
	earlierProblem := lc.dialer.problem.Swap(nil)
	if earlierProblem != nil { // every log that has the failure must have its end, too
		ls.log.Warn("reached the hub again", lc.logAttrs()...)
	} else {
		ls.log.Info("connected to the hub", lc.logAttrs()...)
	}
	ls.system.publishAccountEvent(lc.account.name, "CONNECT", lc.describeLeafConn)
}

// reportClosed undoes reportConnected or addLeafNode. cause is nil if the broker has stopped the connection.
func (lc *leafConn) reportClosed(reason closing.Reason, cause error) {
	ls, record, isReported := lc.leaves, lc.describeClosed(reason), lc.isCutOff.Load()
	switch {
	case isReported:
	case lc.isLeafNode && cause == nil:
		ls.log.Info("disconnected from a leaf node", lc.logAttrs()...)
	case lc.isLeafNode:
		ls.log.Warn("lost a leaf node", append(lc.logAttrs(), "error", cause)...)
	case cause == nil:
		ls.log.Info("disconnected from the hub", lc.logAttrs()...)
	default:
		lc.logLostHub(cause)
	}
	ls.mu.Lock()
	if lc.isLeafNode {
		ls.removeLeafNodeLocked(lc)
	} else {
		lc.dialer.hub.Store(nil)
	}
	ls.closed.add(lc.Traffic(), reason)
	ls.mu.Unlock()
	if !isReported {
		lc.publishDisconnect(record)
	}
}

// reportCutOff reports the hub as lost, although its connection stays open. reportConnected undoes that.
func (lc *leafConn) reportCutOff() {
	reason := closing.StaleConnection
	lc.isCutOff.Store(true)
	lc.logLostHub(errors.New(string(reason)))
	lc.publishDisconnect(lc.describeClosed(reason))
}

func (lc *leafConn) describeClosed(reason closing.Reason) *monitor.Conn {
	record, now := lc.describeLeafConn(), time.Now().UTC()
	record.Stop, record.Reason = &now, string(reason)
	return record
}

func (lc *leafConn) logLostHub(cause error) {
	lc.dialer.setProblem(lc.addr, cause)
	lc.leaves.log.Warn("lost the hub", append(lc.logAttrs(), "error", cause)...)
}

func (lc *leafConn) publishDisconnect(record *monitor.Conn) {
	lc.leaves.system.publishAccountEvent(lc.account.name, "DISCONNECT", func() *monitor.Conn { return record })
}

func (d *hubDialer) setProblem(address hubAddress, cause error) {
	problem := address.url.Host + ": " + cause.Error()
	d.problem.Store(&problem)
}

// leafTotals are counters for connections to hubs and leaf nodes.
type leafTotals struct {
	delivery.Traffic
	slow, stale uint64 // connections that were closed for these reasons
}

func (t *leafTotals) add(counters delivery.Traffic, reason closing.Reason) {
	t.Traffic.Add(counters)
	switch reason.Ending() {
	case closing.EndedSlow:
		t.slow++
	case closing.EndedStale:
		t.stale++
	}
}

// addCounters adds the connections to hubs and leaf nodes to v, which has the counters of clients.
func (ls *leaves) addCounters(v *monitor.Varz) {
	ls.mu.Lock()
	total, conns := ls.closed, ls.conns()
	ls.mu.Unlock()
	connected := 0
	for _, lc := range conns {
		total.Traffic.Add(lc.Traffic())
		if !lc.isCutOff.Load() {
			connected++
		}
	}
	v.InClientMsgs, v.InClientBytes, v.OutClientMsgs, v.OutClientBytes = v.InMsgs, v.InBytes, v.OutMsgs, v.OutBytes
	v.SlowConsumerStats.Clients, v.StaleStats.Clients = uint64(v.SlowConsumers), uint64(v.StaleConnections)
	v.SlowConsumerStats.Leafs, v.StaleStats.Leafs, v.Leafs = total.slow, total.stale, connected
	v.InMsgs += total.InMsgs
	v.InBytes += total.InBytes
	v.OutMsgs += total.OutMsgs
	v.OutBytes += total.OutBytes
	v.SlowConsumers += int64(total.slow)
	v.StaleConnections += int64(total.stale)
}
