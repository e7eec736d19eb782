package lines

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/search"
)

// pauseServer makes the own line stale, while its server's kernel still acknowledges data.
func (d *driver) pauseServer() {
	d.TCP.Known = true
	d.PausedWait = liveness.Path{}.PausedWait(0)
	d.goStale(connection.CauseFrozen)
}

func TestSpareWithAllMessagesEndsTheWaitForAPausedServer(t *testing.T) {
	d := connectTwice(t, adopting)
	d.pauseServer()
	d.wait(time.Second)
	d.wantNo(CloseOwn)
	d.pong(d.spare)
	d.want(CloseOwn)
}

func TestPausedServerIsKeptIfItsReplacementFails(t *testing.T) {
	d := connect(t, adopting)
	d.pauseServer()
	d.find(serverB)
	d.spare.HasFailed = true
	d.tick()
	d.want(Search)
	d.wait(time.Minute)
	d.wantNo(CloseOwn)
}

func TestOldCandidateMustAnswerAgain(t *testing.T) {
	d := connect(t, library)
	d.pauseServer()
	d.find(serverB)
	d.wantAfter(CandidateLife, CloseCandidate)
	d.wantAfter(d.PausedWait.Length-CandidateLife, Search)
	d.want(StopSearch) // a continued search would wait first
	d.wantNo(CloseOwn)
	d.find(serverB)
	d.want(CloseOwn)
}

// The wait for TCP is a second longer than the silence.
func TestCutInOneDirectionCountsFromTheLastPong(t *testing.T) {
	d := connect(t, adopting)
	loss := &connection.Loss{Cause: connection.CauseUnheard, At: d.now}
	loss.Evidence.LastHeard = d.now
	d.send(Event{Kind: Stale, Loss: loss, DeafFrom: d.now.Add(-5 * time.Second)})
	d.find(serverA)
	d.wantAfter(6*time.Second, CloseOwn)
}

func TestWaitForTCPBeginsWhenTheOldServerAnswers(t *testing.T) {
	d := connect(t, adopting)
	d.RecheckWait = 2 * time.Second
	loss := d.goStale(connection.CauseHostGone)
	d.find(serverB)
	d.wait(time.Second)
	d.send(Event{Kind: Rechecked, Loss: loss, Server: serverA})
	silence := d.now.Sub(loss.Evidence.LastHeard)
	d.wantAfter(silence+time.Second, CloseOwn)
}

var restartedA = Server{Address: "a", ID: "A2", Cluster: "c"}

func TestRestartedServerEndsTheWaitForTheRecheck(t *testing.T) {
	d := connect(t, library)
	d.RecheckWait = RecheckWait(0)
	d.goStale(connection.CauseHostGone)
	d.find(restartedA)
	d.want(CloseOwn)
}

// connectWithoutTCPInfo returns a driver that needs dials to recognise a pause.
func connectWithoutTCPInfo(t *testing.T, cfg Config) *driver {
	d := connect(t, cfg)
	d.NeedsDials = true
	d.RecheckWait = RecheckWait(0)
	return d
}

func TestAnswerAtTheOldAddressRulesOutAPause(t *testing.T) {
	d := connectWithoutTCPInfo(t, library)
	d.AcceptedAt = d.now
	loss := d.goStale(connection.CauseStale)
	wantEqual(t, "before the INFO", d.want(SetDialResult).Dial, failover.Accepted)
	d.send(Event{Kind: Rechecked, Loss: loss, Server: restartedA})
	wantEqual(t, "after the INFO", d.want(SetDialResult).Dial, failover.NoResult)
}

func TestConnectionFromBeforeTheLossShowsNoPause(t *testing.T) {
	d := connectWithoutTCPInfo(t, library)
	d.own.Server.Cluster = ""
	d.AcceptedAt = d.now.Add(-time.Second)
	d.goStale(connection.CauseStale)
	d.wantNo(SetDialResult)
	d.wantAfter(time.Second, Recheck)
}

func TestSearchIsSlowOnlyDuringAPause(t *testing.T) {
	for name, endPause := range map[string]func(*driver){
		"the line ends": (*driver).end,
		"the host loses power": func(d *driver) {
			d.TCP.Probes = failover.GoneAfter
			d.wait(time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := connect(t, adopting)
			d.own.Server.Cluster = ""
			d.pauseServer()
			wantEqual(t, "pace in the pause", d.machine.Pace(), search.SlowPace)
			endPause(d)
			d.wantNo(KeepAlive)
			wantEqual(t, "pace afterwards", d.machine.Pace(), search.NormalPace)
		})
	}
}

func TestWaitForALineWithoutItsAddress(t *testing.T) {
	answerAfterCut := func(cfg Config) *driver {
		d := connect(t, cfg)
		d.goStale(connection.CauseHostGone)
		d.wait(5 * time.Second)
		d.IsOrphaned = true
		d.find(serverA)
		return d
	}
	d := answerAfterCut(adopting)
	d.wantAfter(3*time.Second, CloseOwn)

	d = answerAfterCut(library)
	d.wantAfter(3*time.Second, Search) // the candidate is too old
	d.find(serverA)
	d.want(CloseOwn)

	d = answerAfterCut(adopting)
	d.wait(2 * time.Second)
	d.IsOrphaned = false
	d.wantAfter(6*time.Second, CloseOwn) // a second longer than the silence
}

func TestIdleLineGetsNoLongWait(t *testing.T) {
	d := connect(t, adopting)
	d.NeedsQueued, d.IsIdle = true, true
	d.goStale(connection.CauseHostGone)
	d.wait(30 * time.Second)
	d.find(serverA)
	d.wantAfter(3*time.Second, CloseOwn)
}
