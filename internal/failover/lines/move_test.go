package lines

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
	"vigil/internal/failover/search"
)

var (
	incomplete  = merge.Summary{Subscribed: 1, Incomplete: 1}
	unconfirmed = merge.Summary{Unconfirmed: 1, Missing: 1}
)

// beginMove returns a driver with two lines whose own server has just entered lame duck mode.
func beginMove(t *testing.T, sum merge.Summary) *driver {
	t.Helper()
	d := connectTwice(t, adopting)
	d.summary = sum
	d.own.Server.InLameDuck = true
	d.tick()
	return d
}

// confirmMove answers the last PING on the spare line, and returns the Leave that follows.
func (d *driver) confirmMove() Action {
	d.t.Helper()
	d.wantNo(Leave)
	wantEqual(d.t, "side of the PING", d.want(Ping).Side, merge.Spare)
	d.pong(d.spare)
	return d.wantAfter(liveness.PollInterval, Leave)
}

// beginLeaving returns a driver that has just sent its UNSUBs, and the loss of its Leave.
func beginLeaving(t *testing.T) (*driver, *connection.Loss) {
	t.Helper()
	d := beginMove(t, inStep)
	leave := d.confirmMove()
	d.send(Event{Kind: Left})
	return d, leave.Loss
}

func TestLameDuckIsLeftForAnyServerThatStays(t *testing.T) {
	d := connect(t, adopting)
	d.own.Server.InLameDuck = true
	d.tick()
	wantEqual(t, "reason", d.want(Search).Request.Reason, search.ForMove)

	d.find(Server{ServerID: serverB.ServerID, Cluster: "c", InLameDuck: true})
	d.want(CloseSpare)

	d.find(Server{ServerID: serverC.ServerID, Cluster: "another"})
	leave := d.confirmMove()
	wantEqual(t, "cause", leave.Loss.Cause, connection.CauseLameDuck)
	wantEqual(t, "forced", leave.IsForced, false)
}

func TestMoveIsForcedIfTheLinesDoNotGetInStep(t *testing.T) {
	for name, sum := range map[string]merge.Summary{
		"older messages may be missing": incomplete,
		"a SUB is not confirmed":        unconfirmed,
		"no message in common":          {Counts: merge.Counts{Subscribed: 1, Used: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			d := beginMove(t, sum)
			deadline := d.now.Add(settleTime)
			d.compareAgain() // so no regular comparison is due at the deadline
			d.wantAfter(deadline.Sub(d.now), Ping)
			wantEqual(t, "forced", d.confirmMove().IsForced, true)
		})
	}
}

func TestMoveRejectsAServerThatLacksMessages(t *testing.T) {
	d := beginMove(t, merge.Summary{SecondLacks: true})
	wantEqual(t, "failed", d.want(CloseSpare).HasFailed, true)
}

// moveAfterASilence is like beginMove with lines in step, soon after serverC was silent.
func moveAfterASilence(t *testing.T) *driver {
	d := connect(t, adopting)
	d.own.Server = serverC
	d.goStale(connection.CauseHostGone)
	d.end()
	d.find(serverA)
	d.open(serverA)
	d.own.Server.InLameDuck = true
	d.tick()
	d.summary = inStep
	d.find(serverB)
	return d
}

func TestMoveWaitsForRoutesUnlessPublishersWait(t *testing.T) {
	d := moveAfterASilence(t)
	d.summary.SecondLacks = true
	d.wantAfter(maxRouteWait, CloseSpare)

	d = moveAfterASilence(t)
	d.summary.SecondLacks = true
	d.IsPublishingPaused = true
	d.wantAfter(merge.Overlap, CloseSpare)
}

// The second server may have failed during the interruption.
func TestInterruptedMoveNeedsANewPong(t *testing.T) {
	for name, sum := range map[string]merge.Summary{
		"new subscription": unconfirmed,
		"missing route":    {SecondLacks: true},
	} {
		t.Run(name, func(t *testing.T) {
			d := moveAfterASilence(t)
			d.pong(d.spare)
			d.summary = sum
			d.compareAgain()
			d.summary = inStep
			d.compareAgain()
			d.confirmMove()
		})
	}
	t.Run("stale own line", func(t *testing.T) {
		d := beginMove(t, inStep)
		d.pong(d.spare)
		d.IsRecovering = true
		d.goStale(connection.CauseFrozen)
		d.wantNo(Leave)
		d.wait(time.Second)
		d.send(Event{Kind: Alive})
		d.confirmMove()
	})
}

func TestServerThatIsCutOffIsLeftAfterAnOverlap(t *testing.T) {
	d := connect(t, adopting)
	d.NeedsSpareAlways = true
	d.tick()
	d.summary = incomplete
	d.summary.LastSubscribed = d.now
	d.spare.Server = serverB
	d.send(Event{Kind: Found, CutOffSince: d.now})
	d.want(StopSearch)
	d.wait(merge.Overlap)
	d.wantNo(Ping)
	d.pong(d.own)
	d.compareAgain()
	wantEqual(t, "error", d.confirmMove().Loss.Err, errCutOff)
}

func TestLibraryLeavesAServerThatIsBehindWhenBothAnswer(t *testing.T) {
	d := connectTwice(t, library)
	d.spare.Doubt.Asked = d.now
	d.tick()
	d.summary.MayLeave = true
	d.wantAfter(liveness.DoubtWithSecond, Compare)
	d.wantNo(Leave)
	d.pong(d.spare)
	wantEqual(t, "error", d.want(Leave).Loss.Err, connection.ErrMainBehind)
	wantEqual(t, "forced", d.want(Leave).IsForced, true)
}

func TestFullMemoryEndsOneLine(t *testing.T) {
	fill := func(d *driver) {
		d.summary.IsFull = true
		d.compareAgain()
	}
	t.Run("both lines work", func(t *testing.T) {
		d := connectTwice(t, adopting)
		fill(d)
		d.want(CloseSpare)
		d.wantNo(CloseOwn)
	})
	t.Run("in a move", func(t *testing.T) {
		d := beginMove(t, incomplete)
		fill(d)
		wantEqual(t, "error", d.want(CloseOwn).Loss.Err, errTooManyHeld)
		d.wantNo(CloseSpare)
	})
	t.Run("the library has no connection", func(t *testing.T) {
		d := connectTwice(t, library)
		d.end()
		fill(d)
		d.want(Promote)
		d.wantNo(CloseSpare)
	})
	t.Run("the lame duck has closed its line", func(t *testing.T) {
		d := beginMove(t, incomplete)
		d.summary.IsFull = true
		d.end()
		d.want(Promote)
		d.wantNo(CloseOwn)
	})
}

func TestEachNewConnectionHasTimeForTheHandover(t *testing.T) {
	d := connectTwice(t, library)
	d.summary.NeedsSpare = true
	d.end()
	d.open(serverC)
	d.wait(time.Second)
	d.end()
	d.open(serverA)
	d.wantAfter(settleTime, CloseSpare)
}

func TestHandoverWaitsForALatePong(t *testing.T) {
	d := connectTwice(t, library)
	d.summary.NeedsSpare = true
	d.end()
	d.open(serverC)
	d.own.Doubt.Asked = d.now
	d.wait(2 * settleTime)
	d.wantNo(CloseSpare)
	d.pong(d.own)
	wantEqual(t, "failed", d.want(CloseSpare).HasFailed, false)
}

func TestWaitForTheLastPongEnds(t *testing.T) {
	t.Run("no progress", func(t *testing.T) {
		d, _ := beginLeaving(t)
		d.compareAgain() // so no regular comparison is due at the timeout
		d.wantNo(Leave)
		closed := d.wantAfter(adopting.LeaveTimeout-liveness.PollInterval, CloseOwn)
		wantEqual(t, "cause", closed.Loss.Cause, connection.CauseTimeout)
	})
	t.Run("one more message", func(t *testing.T) {
		d, _ := beginLeaving(t)
		d.Exchanged++
		d.wantAfter(2*adopting.LeaveTimeout, CloseOwn)
	})
	t.Run("endless upload", func(t *testing.T) {
		d, _ := beginLeaving(t)
		d.IsBusy = true
		d.wantAfter(maxLeaving, CloseOwn)
	})
	t.Run("stale line", func(t *testing.T) {
		d, _ := beginLeaving(t)
		loss := d.goStale(connection.CauseFrozen)
		wantEqual(t, "loss", d.want(CloseOwn).Loss, loss)
		d.goStale(connection.CauseFrozen)
		d.wantNo(CloseOwn)
	})
}
