package lines

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
	"vigil/internal/failover/search"
)

// delayPong sends a PING on the own line, just after a message.
func (d *driver) delayPong() {
	d.own.Doubt.Last = d.now
	d.own.Doubt.Heard = d.now
	d.own.Doubt.Asked = d.now
	d.tick()
}

func TestSpareOutlastsTheLastSubscription(t *testing.T) {
	d := connectTwice(t, library)
	d.goStale(connection.CauseHostGone) // this ends the search that has found the spare line
	d.send(Event{Kind: Alive})
	d.wait(time.Minute)
	d.NeedsSpareAlways = false
	d.tick()
	d.wantAfter(settleTime, CloseSpare)
}

func TestSearchOutlastsTheLastSubscription(t *testing.T) {
	d := connect(t, adopting)
	d.NeedsSpareAlways = true
	d.tick()
	d.NeedsSpareAlways = false
	d.tick()
	d.wantAfter(settleTime, StopSearch)
}

func TestFalseDoubtsDelayTheNextLogin(t *testing.T) {
	d := connect(t, adopting)
	d.NeedsSpareOnDoubt = true
	for _, factor := range []time.Duration{1, 1, 2, 4, 4} {
		d.wait(time.Second)
		d.delayPong()
		d.wantAfter(factor*liveness.DoubtWithoutSecond, Search)
		d.find(serverB)
		d.wait(10 * ms)
		d.own.Doubt = liveness.Doubt{}
		d.pong(d.own)
		d.wantAfter(settleTime, CloseSpare)
	}
}

func TestStaleLineSharesSubscriptionsOnlyWithAPeer(t *testing.T) {
	stranger := Server{ServerID: serverB.ServerID}
	for server, want := range map[Server]merge.Scope{serverB: merge.DoubtScope, stranger: merge.NoScope} {
		d := connect(t, adopting)
		d.NeedsSpareOnDoubt = true
		d.goStale(connection.CauseFrozen)
		d.find(server)
		wantEqual(t, "scope", d.want(Compare).Round.Scope, want)
	}
}

func TestLossRestartsASlowSearch(t *testing.T) {
	d := connect(t, adopting)
	d.NeedsSpareAlways = true
	d.tick()
	d.end()
	d.want(StopSearch)
	wantEqual(t, "reason", d.want(Search).Request.Reason, search.ForLoss)
}

func TestOnlyALastingSpareResetsTheSearch(t *testing.T) {
	d := connectTwice(t, adopting)
	d.spare.HasFailed = true
	d.tick()
	d.wantNo(StopSearch)
	d.want(Search)

	d.find(serverC)
	d.wait(minLasting)
	d.spare.HasFailed = true
	d.tick()
	d.want(StopSearch)
	d.want(Search)
}

func TestResultOfAFailedSpareCoversNothing(t *testing.T) {
	d := connectTwice(t, adopting)
	d.isSlow = true
	d.spare.HasFailed = true
	d.tick()
	d.end()
	d.send(Event{Kind: Compared})
	d.find(serverC)
	wantEqual(t, "covered", d.adopt(merge.Gap{}).IsCovered, false)
}

func TestComparisonIsRepeatedForANewSpare(t *testing.T) {
	d := connectTwice(t, adopting)
	d.isSlow = true
	d.compareAgain()
	d.spare.HasFailed = true
	d.tick()
	d.find(serverC)
	d.send(Event{Kind: Compared})
	d.want(Compare)
}

func TestUnusualSilenceCausesAPingAndThenADoubt(t *testing.T) {
	d := connect(t, adopting)
	d.own.Doubt = liveness.Doubt{Last: d.now, UsualGap: 10 * ms, Heard: d.now}
	d.tick()
	d.wantNo(AwaitSilence) // no subscription has a use for a doubt

	d.NeedsSpareOnDoubt = true
	d.tick()
	wantEqual(t, "silence", d.want(AwaitSilence).At.Sub(d.now), 40*ms)
	d.wait(40 * ms)
	d.tick()
	wantEqual(t, "side", d.want(Ping).Side, merge.Own)
	d.own.Doubt.Asked = d.now
	d.wantAfter(liveness.DoubtWithoutSecond, Search)
}

func TestDataEndsADoubtWithoutAnEvent(t *testing.T) {
	d := connectTwice(t, adopting)
	d.delayPong()
	round := d.wantAfter(liveness.DoubtWithSecond, Compare).Round
	wantEqual(t, "doubt", round.InDoubt[merge.Own], true)
	d.wait(ms)
	d.own.Doubt.Heard = d.now
	round = d.wantAfter(liveness.DoubtWithSecond-ms, Compare).Round
	wantEqual(t, "doubt after data", round.InDoubt[merge.Own], false)
}

func TestSpareDeliversWhileTheLibraryDials(t *testing.T) {
	d := connectTwice(t, library)
	d.end()
	wantEqual(t, "own line is lost", d.want(Compare).Round.IsOwnLost, true)
}

func TestFullMemoryIsComparedAtOnce(t *testing.T) {
	d := connectTwice(t, adopting)
	d.isSlow = true
	d.IsFull = true
	d.tick()
	d.want(Compare)
}

func TestAwaitedPongIsComparedSoon(t *testing.T) {
	for _, side := range sides {
		d := connectTwice(t, adopting)
		d.summary.PongAt[side] = d.now
		d.compareAgain()
		wantEqual(t, "side", d.want(Ping).Side, side)
		d.pong(&d.Lines[side])
		d.wantAfter(liveness.PollInterval, Compare)
	}
}
