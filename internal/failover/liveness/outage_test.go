package liveness

import (
	"testing"
	"time"

	"vigil/connection"
)

func TestOutage(t *testing.T) {
	const gap, spread = 3 * time.Second, 250 * time.Millisecond
	gone, closed := connection.CauseHostGone, connection.CauseClosed
	for _, c := range []struct {
		name               string
		outage             Outage
		deaf               time.Duration
		publishers, groups bool
	}{
		{"a single server pauses", Outage{HasSubs: true, IsRevived: true}, 0, false, false},
		{"it has not confirmed a subscription", Outage{HasSubs: true, IsRevived: true, HasNewSubs: true}, gap, false, false},
		{"a single server restarts", Outage{Cause: gone, HasSubs: true, InGroups: true, HasMoved: true}, gap, false, false},
		{"a NAT may have forgotten the old member", Outage{Cause: gone, HasSubs: true, InGroups: true}, gap, false, true},
		{"the same without a queue group", Outage{Cause: gone, HasSubs: true}, gap, false, false},
		{"the same at Vigil's broker", Outage{Cause: gone, HasSubs: true, InGroups: true, IsVigil: true}, gap, false, false},
		{"the old member has survived", Outage{Cause: gone, HasSubs: true, InGroups: true, IsRevived: true}, 0, false, false},
		{"a paused server gets the reset", Outage{Cause: connection.CauseFrozen, HasSubs: true, InGroups: true}, gap, false, false},
		{"the server has closed the old member", Outage{Cause: closed, HasSubs: true, InGroups: true}, gap, false, false},
		{"a pause in a cluster", Outage{HasPeers: true, HasSubs: true, IsRevived: true}, gap + 2*time.Second + spread, false, false},
		{"a covered pause", Outage{HasPeers: true, HasSubs: true, IsRevived: true, IsCovered: true}, 0, false, false},
		{"the same with a new subscription", Outage{HasPeers: true, HasSubs: true, IsRevived: true, IsCovered: true, HasNewSubs: true}, gap + 2*time.Second + spread, false, false},
		{"a publisher's pause", Outage{HasPeers: true, IsRevived: true}, 0, false, false},
		{"a publisher's failover", Outage{Cause: gone, HasPeers: true, HasMoved: true}, gap, false, false},
		{"the same server again", Outage{Cause: closed, HasPeers: true, HasSubs: true, IsSameAddress: true}, gap + spread, false, false},
		{"a restarted server", Outage{Cause: closed, HasPeers: true, HasSubs: true, HasMoved: true, IsSameAddress: true}, gap + 2*time.Second + spread, true, false},
		{"a killed server", Outage{Cause: closed, HasPeers: true, HasSubs: true, InGroups: true, HasMoved: true}, gap + spread, true, false},
		{"a power loss", Outage{Cause: gone, HasPeers: true, HasSubs: true, InGroups: true, HasMoved: true}, gap + spread, true, true},
		{"a covered power loss", Outage{Cause: gone, HasPeers: true, HasSubs: true, HasMoved: true, IsCovered: true}, 0, true, false},
		{"a covered move", Outage{HasPeers: true, HasSubs: true, InGroups: true, HasMoved: true, HasLeft: true, IsCovered: true}, 0, false, false},
		{"a move without proof", Outage{HasPeers: true, HasSubs: true, HasMoved: true, HasLeft: true}, gap + spread, true, false},
	} {
		c.outage.From = time.Unix(100, 0)
		c.outage.To = c.outage.From.Add(gap)
		var e connection.Event
		c.outage.Describe(&e)
		if e.Deaf() != c.deaf || e.PublishersAtRisk != c.publishers || e.QueueGroupsAtRisk != c.groups {
			t.Errorf("%s: deaf for %v, publishers at risk %t, queue groups at risk %t", c.name, e.Deaf(), e.PublishersAtRisk, e.QueueGroupsAtRisk)
		}
	}
}
