package lines

import (
	"testing"
	"time"

	"vigil/connection"
)

// serverAtA is another process than serverA, at the same address.
var serverAtA = Server{Address: "a", ID: "B", Cluster: "c"}

// recheckTimeout is how long the dial of a recheck may take after goStaleInCluster.
var recheckTimeout = RecheckWait(0) + maxLateAnswer

func forEachDriver(t *testing.T, test func(*testing.T, *driver)) {
	for name, cfg := range map[string]Config{"adopting": adopting, "library": library} {
		t.Run(name, func(t *testing.T) { test(t, connect(t, cfg)) })
	}
}

// goStaleInCluster makes the line stale with an unacknowledged PING. The recheck begins at once.
func (d *driver) goStaleInCluster(cause connection.Cause) *connection.Loss {
	d.NeedsQueued, d.RecheckWait = true, RecheckWait(0)
	d.TCP = connection.TCPEvidence{Known: true, Unacked: 1}
	return d.goStale(cause)
}

func TestRecheckIsRepeatedAfterOwnOutage(t *testing.T) {
	forEachDriver(t, func(t *testing.T, d *driver) {
		loss := d.goStaleInCluster(connection.CauseHostGone)
		d.want(Recheck)
		d.wait(5 * time.Second)
		d.find(serverB)
		d.want(Recheck)
		d.wantNo(CloseOwn)
		d.send(Event{Kind: Rechecked, Loss: loss, Server: serverA})
		d.wait(5 * time.Second)
		d.wantNo(CloseOwn)
	})
}

func TestRecheckIsRepeatedOnlyOnce(t *testing.T) {
	forEachDriver(t, func(t *testing.T, d *driver) {
		d.goStaleInCluster(connection.CauseHostGone)
		d.wait(recheckTimeout + ms)
		d.find(serverB)
		d.want(Recheck)
		d.wantAfter(d.RecheckWait, CloseOwn)
		d.wantNo(Recheck)
	})
}

// An answer during the recheck shows that the own network works.
func TestEarlyAnswerEndsTheLineAtOnce(t *testing.T) {
	for name, other := range map[string]Server{"own addresses": serverB, "one address": serverAtA} {
		t.Run(name, func(t *testing.T) {
			forEachDriver(t, func(t *testing.T, d *driver) {
				d.goStaleInCluster(connection.CauseHostGone)
				d.wait(recheckTimeout)
				d.find(other)
				d.want(CloseOwn)
				d.wantNo(Recheck)
			})
		})
	}
}

// No data arrives in this test, so it shows the longest wait. That is about as long as the silence of 30 s.
func TestOwnOutageBehindOneAddress(t *testing.T) {
	for name, answer := range map[string]func(*driver, *connection.Loss){
		"the search reaches the address": func(d *driver, _ *connection.Loss) { d.find(serverAtA) },
		"the recheck reaches it": func(d *driver, loss *connection.Loss) {
			d.find(serverC)
			d.send(Event{Kind: Rechecked, Loss: loss, Server: serverAtA})
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := connect(t, adopting)
			loss := d.goStaleInCluster(connection.CauseHostGone)
			d.wait(28 * time.Second)
			answer(d, loss)
			d.wantNo(CloseOwn)
			d.TCP = connection.TCPEvidence{Known: true, Acked: 6}
			d.tick()
			until := d.want(ReportWait).At
			wantEqual(t, "the wait", until.Sub(d.now), 30*time.Second*9/8+time.Second)
			d.wantAfter(until.Sub(d.now), CloseOwn)
		})
	}
}

// The server has died in the outage, and the balancer passes on what it had received before.
func TestOldDataOfABalancerIsNoRecovery(t *testing.T) {
	forEachDriver(t, func(t *testing.T, d *driver) {
		d.goStaleInCluster(connection.CauseHostGone)
		d.wait(10 * time.Second)
		d.find(serverAtA)
		d.TCP, d.IsRecovering = connection.TCPEvidence{Known: true, Acked: 6}, true
		d.tick()
		d.wantNo(CloseOwn)
		d.HasOnlyOldData = true
		d.tick()
		d.want(CloseOwn)
	})
}

func TestSteadyFlowToABalancerIsNoRecovery(t *testing.T) {
	type tcp = connection.TCPEvidence
	for name, c := range map[string]struct {
		tcp    tcp
		leaves bool
	}{
		"a steady flow":         {tcp{Known: true, Acked: 6, Unacked: 1, SinceData: time.Hour}, true},
		"a backlog is uploaded": {tcp{Known: true, Acked: 6, Unacked: 1, Unsent: 1, SinceData: time.Hour}, false},
		"data has arrived":      {tcp{Known: true, Acked: 6, Unacked: 1}, false},
	} {
		t.Run(name, func(t *testing.T) {
			d := connect(t, library)
			d.goStaleInCluster(connection.CauseHostGone)
			d.wait(28 * time.Second)
			d.find(serverAtA)
			d.TCP, d.IsRecovering = c.tcp, true
			d.wait(time.Minute)
			d.wantNo(CloseOwn)
			d.find(serverAtA) // the first answer is too old by now
			wantEqual(t, "the line is closed", indexOf(d.actions, CloseOwn) >= 0, c.leaves)
		})
	}
}

func TestLateAnswerAtOneAddressIsARestart(t *testing.T) {
	for name, c := range map[string]struct {
		cluster string
		cause   connection.Cause
	}{
		"without a cluster": {"", connection.CauseHostGone},
		"without a cut":     {"c", connection.CauseFrozen},
	} {
		t.Run(name, func(t *testing.T) {
			forEachDriver(t, func(t *testing.T, d *driver) {
				d.own.Server.Cluster = c.cluster
				d.goStaleInCluster(c.cause)
				d.wait(5 * time.Second)
				d.find(serverAtA)
				d.want(CloseOwn)
			})
		})
	}
}
