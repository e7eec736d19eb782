package broker

import (
	"math"
	"net"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/delivery"
	"vigil/broker/internal/monitor"
)

// Leaves returns the state of each LeafRemote, and the connected leaf nodes.
func (b snapshots) Leaves() []monitor.Leaf {
	var list []monitor.Leaf
	for _, l := range b.allLeaves() {
		remote := l.remote.Load()
		state := monitor.Leaf{Account: remote.account(), DenyImports: remote.DenyImports, DenyExports: remote.DenyExports}
		for _, a := range l.configured {
			state.Hosts = append(state.Hosts, a.url.Host)
		}
		if lc := l.hub.Load(); lc != nil {
			state.Conn = lc.describeLeafConn()
			state.Conn.SomeSubs = lc.someSubs
		} else if problem := l.problem.Load(); problem != nil {
			state.Problem = *problem
		}
		list = append(list, state)
	}
	for _, n := range b.leafNodes() {
		state := monitor.Leaf{Account: n.account.name, Accepted: true, Isolated: n.Isolated, Conn: n.describeLeafConn()}
		state.Conn.SomeSubs = n.someSubs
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
	b := lc.broker
	b.mu.Lock()
	lc.leaf.hub.Store(lc)
	b.mu.Unlock()
	if lc.leaf.problem.Swap(nil) != nil { // every log that has the failure must have its end, too
		b.log.Warn("reached the hub again", lc.logAttrs()...)
	} else {
		b.log.Info("connected to the hub", lc.logAttrs()...)
	}
	b.publishClientEvent("$SYS.ACCOUNT."+lc.account.name+".CONNECT", lc.describeLeafConn)
}

// reportClosed undoes reportConnected or addLeafNode. cause is nil if the broker has stopped the connection.
func (lc *leafConn) reportClosed(cause error) {
	b, record := lc.broker, lc.describeLeafConn()
	now := time.Now().UTC()
	record.Stop, record.Reason = &now, string(lc.reason)
	switch {
	case lc.isLeafNode && cause == nil:
		b.log.Info("disconnected from a leaf node", lc.logAttrs()...)
	case lc.isLeafNode:
		b.log.Warn("lost a leaf node", append(lc.logAttrs(), "error", cause)...)
	case cause == nil:
		b.log.Info("disconnected from the hub", lc.logAttrs()...)
	default:
		lc.leaf.setProblem(lc.addr, cause)
		b.log.Warn("lost the hub", append(lc.logAttrs(), "error", cause)...)
	}
	b.mu.Lock()
	if lc.isLeafNode {
		b.removeLeafNodeLocked(lc)
	} else {
		lc.leaf.hub.Store(nil)
	}
	b.closedLeafConns.add(lc.Traffic(), lc.reason)
	b.mu.Unlock()
	b.publishClientEvent("$SYS.ACCOUNT."+lc.account.name+".DISCONNECT", func() *monitor.Conn { return record })
}

func (l *leaf) setProblem(address hubAddress, cause error) {
	problem := address.url.Host + ": " + cause.Error()
	l.problem.Store(&problem)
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

// addLeafCounters adds the connections to hubs and leaf nodes to v, which has the counters of clients.
func (b *Broker) addLeafCounters(v *monitor.Varz) {
	b.mu.Lock()
	total, conns := b.closedLeafConns, b.leafConns()
	b.mu.Unlock()
	for _, lc := range conns {
		total.Traffic.Add(lc.Traffic())
	}
	v.InClientMsgs, v.InClientBytes, v.OutClientMsgs, v.OutClientBytes = v.InMsgs, v.InBytes, v.OutMsgs, v.OutBytes
	v.SlowConsumerStats.Clients, v.StaleStats.Clients = uint64(v.SlowConsumers), uint64(v.StaleConnections)
	v.SlowConsumerStats.Leafs, v.StaleStats.Leafs, v.Leafs = total.slow, total.stale, len(conns)
	if p := b.cfg().LeafPort; p != nil {
		v.Leaf.Host, v.Leaf.Port, v.Leaf.AuthTimeout = p.Host, b.leafListener.Addr().(*net.TCPAddr).Port, p.AuthTimeout.Seconds()
		if p.TLS != nil {
			v.Leaf.TLSRequired, v.Leaf.TLSVerify, v.Leaf.TLSTimeout = true, p.TLS.verifiesClients(), p.TLS.Timeout.Seconds()
		}
	}
	v.InMsgs += total.InMsgs
	v.InBytes += total.InBytes
	v.OutMsgs += total.OutMsgs
	v.OutBytes += total.OutBytes
	v.SlowConsumers += int64(total.slow)
	v.StaleConnections += int64(total.stale)
}
