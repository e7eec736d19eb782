package lines

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
)

func TestDriverMakesTheFirstConnectionItself(t *testing.T) {
	d := &driver{machine: New(adopting), t: t, now: time.Unix(1e9, 0)}
	d.tick()
	d.wantNo(Search)
}

func TestShortLivedLinesSlowTheSearchUntilOneLasts(t *testing.T) {
	d := connect(t, adopting)
	for n := range 3 {
		d.end()
		wantEqual(t, "short-lived lines", d.want(Search).Request.ShortLived, n)
		d.find(serverA)
		d.open(serverA)
	}
	d.wait(minLasting)
	d.end()
	wantEqual(t, "after a lasting line", d.want(Search).Request.ShortLived, 0)
}

func TestGiveUpClosesTheStaleLineFirst(t *testing.T) {
	d := connect(t, Config{Adopts: true, GiveUpAfter: time.Minute})
	d.goStale(connection.CauseHostGone)
	d.wantAfter(time.Minute, CloseOwn)
	d.wantNo(GiveUp)
	d.end()
	d.want(StopSearch)
	d.want(GiveUp)
}

func TestClosedLineDoesNotRevive(t *testing.T) {
	d := connect(t, Config{GiveUpAfter: MaxSearch})
	d.goStale(connection.CauseHostGone)
	d.wantAfter(MaxSearch, CloseOwn)
	d.send(Event{Kind: Alive})
	d.wantNo(ReportResumed)
	d.wantNo(CloseOwn)
}

func TestRevivalEndsTheSearch(t *testing.T) {
	d := connectTwice(t, library)
	d.goStale(connection.CauseHostGone)
	d.send(Event{Kind: Alive})
	d.want(StopSearch)
}

func TestEachPauseGetsTheWholeWait(t *testing.T) {
	d := connect(t, library)
	d.TCP.Known = true
	d.PausedWait = liveness.Path{}.PausedWait(time.Minute)
	for range 2 {
		d.goStale(connection.CauseFrozen)
		d.want(KeepAlive)
		d.want(Search)
		d.find(serverB)
		d.wantNo(CloseOwn)
		d.send(Event{Kind: Alive})
		d.want(CloseCandidate)
		d.wait(time.Hour)
	}
}

func TestEachSilenceGetsItsOwnDials(t *testing.T) {
	d := connectWithoutTCPInfo(t, library)
	d.goStale(connection.CauseStale)
	d.wait(time.Second)
	wantEqual(t, "in a cut", d.want(SetDialResult).Dial, failover.NotAccepted)
	d.send(Event{Kind: Alive})
	wantEqual(t, "after the cut", d.want(SetDialResult).Dial, failover.NoResult)

	d.goStale(connection.CauseStale)
	d.want(Recheck)
	d.AcceptedAt = d.now
	wantEqual(t, "in a pause", d.wantAfter(pausePollInterval, SetDialResult).Dial, failover.Accepted)
}

func TestNewLineInheritsNoDoubt(t *testing.T) {
	d := connect(t, adopting)
	d.NeedsSpareOnDoubt = true
	for range 3 {
		d.delayPong()
		d.wantAfter(liveness.DoubtWithoutSecond, Search) // false doubts would double this time
		d.find(serverB)
		d.end()
		d.open(serverA)
	}
}

func TestNewLineInheritsNoPing(t *testing.T) {
	d := connectTwice(t, adopting)
	d.summary.PongAt[merge.Own] = d.now
	d.end()
	d.summary = merge.Summary{}
	d.open(serverB)
	d.wantNo(Ping)
}

func TestSubscriptionsAreNewAtANewServer(t *testing.T) {
	d := connect(t, library)
	d.NeedsSpareAlways = true
	d.summary.Waiting = 1
	d.tick()
	d.end()
	d.want(StopSearch)

	d.isSlow = true
	d.wantAfter(merge.Overlap, Compare)
	d.open(serverB)
	d.wantNo(Search)
	d.send(Event{Kind: Compared}) // its result is from before the new line
	d.wantNo(Search)
	d.want(Compare)
	d.send(Event{Kind: Compared})
	d.want(Search)
}
