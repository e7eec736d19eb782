package broker

import (
	"math"
	"time"

	"vigil/broker/internal/monitor"
)

// Leaves returns the state of each LeafRemote.
func (b snapshots) Leaves() []monitor.Leaf {
	var list []monitor.Leaf
	for _, l := range b.allLeaves() {
		remote := l.remote.Load()
		state := monitor.Leaf{Account: remote.account(), DenyImports: remote.DenyImports, DenyExports: remote.DenyExports}
		for _, a := range l.configured {
			state.Hosts = append(state.Hosts, a.url.Host)
		}
		if h := l.hub.Load(); h != nil {
			state.Conn = h.describeHub()
			state.Conn.SomeSubs = h.someSubs
		} else if problem := l.problem.Load(); problem != nil {
			state.Problem = *problem
		}
		list = append(list, state)
	}
	return list
}

func (h *hub) describeHub() *monitor.Conn {
	info := h.describe(time.Now())
	info.Kind, info.LastActivity = "Leafnode", h.raw.lastReadTime().UTC()
	info.NumSubs = uint32(min(uint64(h.countSubs()), math.MaxUint32))
	return info
}

// reportConnected shows a new connection in the monitoring, the log and the system account.
func (h *hub) reportConnected() {
	b := h.broker
	b.mu.Lock()
	h.leaf.hub.Store(h)
	b.mu.Unlock()
	if h.leaf.problem.Swap(nil) != nil { // every log that has the failure must have its end, too
		b.log.Warn("reached the hub again", h.logAttrs()...)
	} else {
		b.log.Info("connected to the hub", h.logAttrs()...)
	}
	b.publishClientEvent("$SYS.ACCOUNT."+h.routes.account+".CONNECT", h.describeHub)
}

// reportClosed undoes reportConnected. cause is nil if the broker has stopped the leaf.
func (h *hub) reportClosed(cause error) {
	b, record := h.broker, h.describeHub()
	now := time.Now().UTC()
	record.Stop, record.Reason = &now, string(h.reason)
	if cause == nil {
		b.log.Info("disconnected from the hub", h.logAttrs()...)
	} else {
		h.leaf.setProblem(h.addr, cause)
		b.log.Warn("lost the hub", append(h.logAttrs(), "error", cause)...)
	}
	b.mu.Lock()
	h.leaf.hub.Store(nil)
	b.closedHubs.add(h.traffic(), h.reason)
	b.mu.Unlock()
	b.publishClientEvent("$SYS.ACCOUNT."+h.routes.account+".DISCONNECT", func() *monitor.Conn { return record })
}

func (l *leaf) setProblem(address hubAddress, cause error) {
	problem := address.url.Host + ": " + cause.Error()
	l.problem.Store(&problem)
}

// hubTotals are counters for connections to hubs.
type hubTotals struct {
	traffic
	slow, stale uint64 // connections that were closed for these reasons
}

func (t *hubTotals) add(counters traffic, reason closeReason) {
	t.traffic.add(counters)
	switch reason.ending() {
	case endedSlow:
		t.slow++
	case endedStale:
		t.stale++
	}
}

// addHubCounters adds the connections to hubs to v, which has the counters of clients.
func (b *Broker) addHubCounters(v *monitor.Varz) {
	b.mu.Lock()
	total, hubs := b.closedHubs, b.hubs()
	b.mu.Unlock()
	for _, h := range hubs {
		total.traffic.add(h.traffic())
	}
	v.InClientMsgs, v.InClientBytes, v.OutClientMsgs, v.OutClientBytes = v.InMsgs, v.InBytes, v.OutMsgs, v.OutBytes
	v.SlowConsumerStats.Clients, v.StaleStats.Clients = uint64(v.SlowConsumers), uint64(v.StaleConnections)
	v.SlowConsumerStats.Leafs, v.StaleStats.Leafs, v.Leafs = total.slow, total.stale, len(hubs)
	v.InMsgs += total.inMsgs
	v.InBytes += total.inBytes
	v.OutMsgs += total.outMsgs
	v.OutBytes += total.outBytes
	v.SlowConsumers += int64(total.slow)
	v.StaleConnections += int64(total.stale)
}
