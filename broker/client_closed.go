package broker

import (
	"vigil/broker/internal/closing"
	"vigil/broker/internal/delivery"
	"vigil/broker/internal/monitor"
)

const (
	// maxClosed limits how many closed connections are remembered.
	maxClosed = 10000
	// For each closed connection, at most maxClosedSubs subscriptions are remembered.
	// Their subjects, queue groups and sids together have at most maxClosedSubsText
	// bytes. The client's name, language, version and user are cut to maxInfoText bytes
	// each. With these limits, the whole history uses at most about 45 MB (computed).
	maxClosedSubs     = 16
	maxClosedSubsText = 1024
	maxInfoText       = 256
)

// closedClients is the history of closed connections: records of the last ones, and
// counters of all. It is guarded by clientSet.mu.
type closedClients struct {
	// ring has the last maxClosed connections. When it is full, a new connection replaces
	// the oldest one, which is ring[next].
	ring      []*monitor.Conn
	next      int
	total     delivery.Traffic            // of all closed connections
	byAccount map[string]closedStats      // by the name of the account
	slow      uint64                      // number of slow consumers
	stale     uint64                      // number of stale connections
	endings   [closing.EndingCount]uint64 // number of connections by ending
}

// closedStats has the statistics of an account's closed connections. slow counts the slow
// consumers.
type closedStats struct {
	delivery.Traffic
	slow int64
}

// add records a client that is being removed. t has its current counters. The counters in
// record may be a little older, and so lower. With these, the totals in /varz could
// decrease when a client disconnects.
func (h *closedClients) add(record *monitor.Conn, t delivery.Traffic) {
	if len(h.ring) < maxClosed {
		h.ring = append(h.ring, record)
	} else {
		h.ring[h.next] = record
		h.next = (h.next + 1) % maxClosed
	}
	h.total.Add(t)
	h.endings[closing.Reason(record.Reason).Ending()]++
	if h.byAccount == nil {
		h.byAccount = make(map[string]closedStats)
	}
	stats := h.byAccount[record.Auth.Account]
	stats.Add(t)
	switch closing.Reason(record.Reason) {
	case closing.SlowPending, closing.SlowDeadline:
		h.slow++
		stats.slow++
	case closing.StaleConnection:
		h.stale++
	}
	h.byAccount[record.Auth.Account] = stats
}

// maxLookBack limits how many of the last closed connections find searches.
const maxLookBack = 1024

// find returns the record of a closed connection by its client ID. It returns nil if the
// connection is not among the last ones.
func (h *closedClients) find(id uint64) *monitor.Conn {
	for i := range min(len(h.ring), maxLookBack) { // the newest first
		k := h.next - 1 - i
		if k < 0 {
			k += len(h.ring)
		}
		if h.ring[k].CID == id {
			return h.ring[k]
		}
	}
	return nil
}
