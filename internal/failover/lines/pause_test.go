package lines

import (
	"slices"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
	"vigil/internal/failover/search"
)

// pauseScene is a pause that does not end. All times count from the loss.
type pauseScene struct {
	setting  time.Duration
	path     liveness.Path
	cluster  string
	answers  liveness.ServerID // from 1 s on; zero for no server
	goneFrom time.Duration     // when the acknowledgements end; 0 for never
}

// run returns when the line is closed, and for how long the attempts are limited.
func (s pauseScene) run() (closed, limited time.Duration) {
	const interval = 100 * time.Millisecond
	start := time.Unix(1e9, 0)
	loss := &connection.Loss{Cause: connection.CauseFrozen, At: start}
	loss.Evidence.LastHeard = start.Add(-2 * time.Second)
	f := DriverFacts{PausedWait: s.path.PausedWait(s.setting), TCP: connection.TCPEvidence{Known: true}}
	own := liveness.ServerID{Address: "a", ID: "A"}
	f.Lines[merge.Own].Server = Server{ServerID: own, Cluster: s.cluster}
	m := New(Config{})
	m.Step(start, Event{Kind: Opened, Facts: f})
	m.Step(start, Event{Kind: Stale, Loss: loss, Facts: f})
	for ; closed < time.Hour; closed += interval {
		e := Event{Facts: f, At: start.Add(closed), Server: Server{ServerID: s.answers}}
		if s.goneFrom > 0 && closed >= s.goneFrom {
			e.Facts.TCP.Probes = 3
		}
		if m.search.isRunning && s.answers.ID != "" && closed >= time.Second {
			e.Kind = Found
		}
		actions, _ := m.Step(e.At, e)
		if slices.ContainsFunc(actions, func(a Action) bool { return a.Kind == CloseOwn }) {
			break
		}
		if m.Pace() != search.NormalPace {
			limited += interval
		}
	}
	return closed.Round(time.Second), limited.Round(time.Second)
}

func TestPause(t *testing.T) {
	const s, minute, never = time.Second, time.Minute, time.Hour
	proxy := liveness.Path{PeerIsLoopback: true, ClientIsRemote: true}
	same := liveness.ServerID{Address: "a", ID: "A"}
	balanced := liveness.ServerID{Address: "a", ID: "B"}
	other := liveness.ServerID{Address: "b", ID: "B"}
	for name, tt := range map[string]struct {
		scene           pauseScene
		closed, limited time.Duration
	}{
		"only server":            {pauseScene{}, never, never},
		"only server, no wait":   {pauseScene{setting: -1}, never, 0},
		"only server, short":     {pauseScene{setting: s}, never, never},
		"only server, set":       {pauseScene{setting: minute}, never, never},
		"only server, then gone": {pauseScene{setting: minute, goneFrom: 20 * s}, never, 20 * s},
		"cluster":                {pauseScene{cluster: "c", answers: other}, 6 * s, 0},
		"cluster, set":           {pauseScene{cluster: "c", setting: 3 * s}, never, 3 * s},
		"one address":            {pauseScene{cluster: "c", answers: balanced}, s, 0},
		"one address, set":       {pauseScene{setting: 5 * s, answers: balanced}, 5 * s, 5 * s},
		"one address, gone":      {pauseScene{setting: minute, answers: balanced, goneFrom: s}, s, s},
		"proxy":                  {pauseScene{path: proxy, answers: other}, s, 0},
		"proxy, set":             {pauseScene{setting: minute, path: proxy, answers: other}, minute, minute},
		"same server, set":       {pauseScene{setting: minute, answers: same}, 5 * s, 5 * s},
	} {
		closed, limited := tt.scene.run()
		if closed != tt.closed || limited != tt.limited {
			t.Errorf("%s: closed after %v, limited for %v; want %v and %v",
				name, closed, limited, tt.closed, tt.limited)
		}
	}
}

// Behind a load balancer, an attempt can hang although the server has restarted.
func TestOnlySetWaitStopsOtherAttempts(t *testing.T) {
	for setting, want := range map[time.Duration]search.Pace{
		-1:          search.NormalPace,
		0:           search.SlowPace,
		time.Second: search.SlowPace,
		time.Minute: search.OneAtATime,
	} {
		f := DriverFacts{PausedWait: liveness.Path{}.PausedWait(setting)}
		got := pauseOf(&f, Server{}, 2*time.Second).pace
		if got != want {
			t.Errorf("PausedWait %v: pace %v, want %v", setting, got, want)
		}
	}
}
