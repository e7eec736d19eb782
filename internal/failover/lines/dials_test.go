package lines

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
)

// dialScene is a silence without TCP_INFO. All times count from the loss.
type dialScene struct {
	setting     time.Duration
	from, until time.Duration     // in between, the old host accepts connections
	answers     liveness.ServerID // to the search; zero for a single server
	isHidden    bool              // the dialer hides the socket
	hasTCPInfo  bool              // only the keep-alives are missing
}

type dialOutcome struct {
	closed   time.Duration
	isReset  bool
	rechecks int
}

func (s dialScene) run() (o dialOutcome) {
	const interval = 10 * time.Millisecond
	start := time.Unix(1e9, 0)
	loss := &connection.Loss{Cause: connection.CauseStale, At: start}
	loss.Evidence.LastHeard = start.Add(-2 * time.Second)
	f := DriverFacts{PausedWait: liveness.Path{}.PausedWait(s.setting), RecheckWait: RecheckWait(0)}
	f.NeedsDials = !s.isHidden
	f.TCP.Known = s.hasTCPInfo
	own := &f.Lines[merge.Own].Server
	own.ServerID = liveness.ServerID{Address: "a", ID: "A"}
	isSingle := s.answers.ID == ""
	if !isSingle {
		own.Cluster = "c"
	}
	dial := func() {
		if s.from <= o.closed && o.closed < s.until {
			f.AcceptedAt = start.Add(o.closed)
		}
	}
	var log liveness.DialLog
	m := New(Config{})
	m.Step(start, Event{Kind: Opened, Facts: f})
	for ; o.closed < time.Hour; o.closed += interval {
		if isSingle && o.closed%MaxSearch == 0 { // an attempt of the search
			dial()
		}
		e := Event{Facts: f, At: start.Add(o.closed), Loss: loss, Server: Server{ServerID: s.answers}}
		if o.closed == 0 {
			e.Kind = Stale
		} else if m.search.isRunning && !isSingle {
			e.Kind = Found
		}
		actions, _ := m.Step(e.At, e)
		for _, a := range actions {
			switch a.Kind {
			case Recheck:
				o.rechecks++
				dial()
			case SetDialResult:
				log.SetResult(a.Dial)
			case CloseOwn:
				o.closed = o.closed.Truncate(10 * interval)
				o.isReset = liveness.IsCutOff(loss, f.TCP, log.Result())
				return o
			}
		}
	}
	return o
}

func TestDialsShowAPause(t *testing.T) {
	const ms, s, long = time.Millisecond, time.Second, time.Hour
	const reset, halfClose = true, false
	same := liveness.ServerID{Address: "a", ID: "A"}
	balanced := liveness.ServerID{Address: "a", ID: "B"}
	other := liveness.ServerID{Address: "b", ID: "B"}
	check := func(name string, scene dialScene, closed time.Duration, isReset bool, rechecks int) {
		if got, want := scene.run(), (dialOutcome{closed, isReset, rechecks}); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
	check("dead", dialScene{answers: other}, 0, reset, 1)
	check("dead, set", dialScene{answers: other, setting: long}, 0, reset, 1)
	check("paused", dialScene{answers: other, until: long}, 5*s, halfClose, 2)
	check("no wait", dialScene{answers: other, until: long, setting: -1}, 0, halfClose, 1)
	check("hidden socket", dialScene{answers: other, until: long, isHidden: true}, 0, reset, 1)
	check("paused, then cut", dialScene{answers: other, until: 4 * s}, 5500*ms, reset, 2)
	powerLoss := dialScene{answers: other, until: s, setting: long}
	check("power loss in a set wait", powerLoss, 13500*ms, reset, 2)
	powerLoss.hasTCPInfo = true
	check("no keep-alives", powerLoss, 13500*ms, reset, 2)
	check("forgotten by a NAT", dialScene{answers: same, until: long}, 3*s, reset, 1)
	check("one address", dialScene{answers: balanced, until: long}, 0, reset, 1)
	check("one address, set", dialScene{answers: balanced, until: long, setting: 3 * s},
		3*s, halfClose, 2)
	check("only server", dialScene{until: long}, long, halfClose, 0)
}
