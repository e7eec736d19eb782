//go:build slow

package matrix

import (
	"fmt"
	"testing"
	"time"

	"vigil/internal/lab"
)

// script builds a trace: the fault lasts from 10 s to 20 s, and the run ends at 30 s. From 5 s on, a message is
// published every 100 ms, and confirmed.
type script struct {
	fault  string
	broker string
	events []lab.Event
	taken  []lab.Number
}

var scriptStart = time.Unix(1_000_000, 0)

func at(seconds float64) time.Time {
	return scriptStart.Add(time.Duration(seconds * float64(time.Second)))
}

const (
	scriptFrom  = 5.0
	scriptFault = 10.0
	scriptOver  = 20.0
	scriptEnd   = 30.0
)

// newScript returns a script in which the client receives all messages, except those published within the times in
// deaf.
func newScript(fault string, deaf ...[2]float64) *script {
	s := &script{fault: fault}
	for n := 0; ; n++ {
		t := scriptFrom + float64(n)/10
		if t >= scriptEnd {
			return s
		}
		s.taken = append(s.taken, lab.Number{N: n, At: at(t)})
		heard := true
		for _, d := range deaf {
			heard = heard && (t < d[0] || t >= d[1])
		}
		if heard {
			s.events = append(s.events, lab.Event{At: at(t + 0.001).UnixNano(), Kind: lab.EventReceived, N: n})
		}
	}
}

func (s *script) lost(t float64, cause string, silence time.Duration) *script {
	s.events = append(s.events, lab.Event{At: at(t).UnixNano(), Kind: lab.EventLost, Cause: cause, Silence: int64(silence), SelfDetected: silence > 0})
	return s
}

func (s *script) connected(t float64) *script {
	s.events = append(s.events, lab.Event{At: at(t).UnixNano(), Kind: lab.EventConnected})
	return s
}

func (s *script) kept(t float64) *script {
	s.events = append(s.events, lab.Event{At: at(t).UnixNano(), Kind: lab.EventConnected, Kept: true})
	return s
}

func (s *script) receives(t float64, n int) *script {
	s.events = append(s.events, lab.Event{At: at(t).UnixNano(), Kind: lab.EventReceived, N: n})
	return s
}

func (s *script) inCluster() *script { s.broker = lab.NATSCluster; return s }

func (s *script) claims(told, from, to float64) *script {
	s.events = append(s.events, lab.Event{At: at(told).UnixNano(), Kind: lab.EventDeaf, From: at(from).UnixNano(), To: at(to).UnixNano()})
	return s
}

func (s *script) judge(name string) Cell {
	t := trial{kind: kindNamed(s.fault), activity: Receiving}
	t.Hosts, t.Broker = &lab.Hosts{}, s.broker
	return t.cell(&lab.ClientProcess{
		Name: name, MaxDetection: 6 * time.Minute, Redundant: name == lab.RedundantName,
		Trace: lab.Trace{Events: s.events, Taken: s.taken, Began: at(scriptFault), Ended: at(scriptOver), End: at(scriptEnd)},
	})
}

const gone = "stale connection, host or network gone (last data 1.8 s ago, 3 PINGs unanswered)"

// TestJudge checks the results for clients that behave well or badly, and for clients with wrong reports. All have the
// name of the client whose promises are checked.
func TestJudge(t *testing.T) {
	const silence = 1800 * time.Millisecond
	tests := []struct {
		name   string
		script *script
		want   string
	}{
		{"honest", newScript("power-off", [2]float64{10, 20.5}).lost(11.8, gone, silence).connected(20.4).claims(20.45, 9.9, 20.45),
			"detected 1800 right true false 0 resumed true deaf 10600 missed 105 uncovered 0 contradicted 0 reported 10550 computed - broken "},
		{"never detects it", newScript("power-off", [2]float64{10, 30}),
			"detected - right - false 0 resumed false deaf 20099 missed 200 uncovered - contradicted - reported - computed 360000 broken did not detect the fault"},
		{"detects it late", newScript("power-off", [2]float64{10, 25}).lost(14, gone, 4*time.Second).connected(24.9).claims(24.95, 9.9, 24.95),
			"detected 4000 right true false 0 resumed true deaf 15100 missed 150 uncovered 0 contradicted 0 reported 15050 computed - broken detected after 4000 ms without data, later than the promised 2s"},
		{"detects it late and reports that it was in time", newScript("power-off", [2]float64{10, 25}).lost(15, gone, silence).connected(24.9).claims(24.95, 9.9, 24.95),
			"detected 5000 right true false 0 resumed true deaf 15100 missed 150 uncovered 0 contradicted 0 reported 15050 computed - broken detected 5s after the fault and the last message"},
		{"wrong cause", newScript("power-off", [2]float64{10, 20.5}).lost(11.8, "stale connection, server process hangs", silence).connected(20.4).claims(20.45, 9.9, 20.45),
			"detected 1800 right false false 0 resumed true deaf 10600 missed 105 uncovered 0 contradicted 0 reported 10550 computed - broken "},
		{"reset by the new host", newScript("power-off", [2]float64{10, 21}).lost(20.1, "connection reset by peer", 0).connected(20.9),
			"detected 10100 right - false 0 resumed true deaf 11100 missed 110 uncovered - contradicted - reported - computed 360000 broken detected 10.1s after the fault and the last message"},
		{"false alarm", newScript("cut-300ms").lost(11, gone, silence).connected(11.1).claims(11.1, 10.9, 11.1),
			"detected 1000 right - false 1 resumed true deaf 0 missed 0 uncovered 0 contradicted 0 reported 200 computed - broken 1 false alarms"},
		{"false alarm before the fault", newScript("power-off", [2]float64{10, 20.5}).lost(7, gone, silence).connected(7.1).lost(11.8, gone, silence).connected(20.4).claims(20.45, 9.9, 20.45),
			"detected 1800 right true false 1 resumed true deaf 10600 missed 105 uncovered 0 contradicted 0 reported 10550 computed - broken 1 false alarms"},
		{"false alarm after the fault", newScript("power-off", [2]float64{10, 20.5}).lost(11.8, gone, silence).connected(20.4).claims(20.45, 9.9, 20.45).lost(25, gone, silence),
			"detected 1800 right true false 1 resumed true deaf 10600 missed 105 uncovered 0 contradicted 0 reported 10550 computed - broken 1 false alarms"},
		{"ended by the broker", newScript("congested").lost(11, "EOF", 0).connected(11.1),
			"detected 1000 right - false 0 resumed true deaf 0 missed 0 uncovered - contradicted - reported - computed - broken "},
		{"quiet, and right", newScript("cut-300ms"),
			"detected - right - false 0 resumed true deaf 0 missed 0 uncovered - contradicted - reported - computed - broken "},
		{"false alarm that cannot be avoided", newScript("loss-20").lost(11, gone, silence).connected(11.1).claims(11.1, 10.9, 11.1),
			"detected 1000 right - false 1 resumed true deaf 0 missed 0 uncovered 0 contradicted 0 reported 200 computed - broken "},
		{"its window is too short", newScript("power-off", [2]float64{10, 20.5}).lost(11.8, gone, silence).connected(20.4).claims(20.45, 15, 20.45),
			"detected 1800 right true false 0 resumed true deaf 10600 missed 105 uncovered 48 contradicted 0 reported 5450 computed - broken 48 missed messages were published outside the reported deaf windows, the first of them 0s after the fault began"},
		{"its window is too long", newScript("power-off", [2]float64{10, 20.5}).lost(11.8, gone, silence).connected(20.4).claims(20.45, 6, 20.45),
			"detected 1800 right true false 0 resumed true deaf 10600 missed 105 uncovered 0 contradicted 19 reported 14450 computed - broken 19 messages arrived within a reported deaf window"},
		{"misses messages and reports nothing", newScript("cut-300ms", [2]float64{10, 13}),
			"detected - right - false 0 resumed true deaf 3100 missed 30 uncovered - contradicted - reported - computed - broken missed 30 messages and reported no deaf window"},
		{"never receives again", newScript("cut", [2]float64{10, 30}).lost(11.8, gone, silence),
			"detected 1800 right true false 0 resumed false deaf 20099 missed 200 uncovered - contradicted - reported - computed - broken did not receive again"},
		{"later events do not count", newScript("power-off", [2]float64{10, 20.5}).lost(11.8, gone, silence).connected(20.4).claims(20.45, 9.9, 20.45).lost(31, gone, silence),
			"detected 1800 right true false 0 resumed true deaf 10600 missed 105 uncovered 0 contradicted 0 reported 10550 computed - broken "},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := tt.script.judge("vigil")
			got := fmt.Sprintf("detected %s right %s false %d resumed %v deaf %s missed %d uncovered %s contradicted %s reported %s computed %s broken %s",
				show(c.DetectedMS), show(c.CauseRight), c.FalseAlarms, c.Resumed, show(c.DeafMS), c.Missed,
				show(c.Uncovered), show(c.Contradicted), show(c.DeafReportedMS), show(c.ComputedMS), c.Broken)
			if got != tt.want {
				t.Errorf("judged\n\t%s, want\n\t%s", got, tt.want)
			}
			if other := tt.script.judge("nats.go"); other.Broken != "" {
				t.Errorf("other clients make no promises, but: %s", other.Broken)
			}
		})
	}
}

// A kept connection is no false alarm. In a cluster, a long pause may cost messages, except at two servers.
func TestJudgePausesAndClusters(t *testing.T) {
	const silence = 1800 * time.Millisecond
	stale := func(fault string, deaf ...[2]float64) *script {
		return newScript(fault, deaf...).lost(11.8, gone, silence)
	}
	missing := func(fault string) *script {
		return stale(fault, [2]float64{10, 10.3}).connected(11.9).claims(11.9, 9.9, 10.3)
	}
	const protected = "subscribed at two servers, but "
	for _, tt := range []struct {
		name, client string
		script       *script
		text, broken string
	}{
		{"kept in a pause", "vigil", stale("pause-4s").kept(14), "kept", ""},
		{"closed in a pause", "vigil", stale("pause-4s").connected(14), "1 false", ""},
		{"kept, and closed later", "vigil", stale("pause-4s").kept(14).lost(16, gone, silence).connected(17), "1 false", ""},
		{"stale without a pause", "vigil", stale("healthy").kept(12), "kept", "reported 1 working connections as stale"},
		{"long pause of one server", "vigil", missing("pause-8s"), "1 false", "missed 3 messages that the broker had queued"},
		{"long pause in a cluster", "vigil", missing("pause-8s").inCluster(), "1 false", ""},
		{"short pause in a cluster", "vigil", missing("pause-4s").inCluster(), "1 false", "missed 3 messages that the broker had queued"},
		{"two servers", lab.RedundantName, stale("power-off").connected(11.9).inCluster(), "1.8 s", ""},
		{"two servers, missed", lab.RedundantName, missing("cut-4s").inCluster(), "1 false", protected + "missed 3 messages, received 0 twice and 0 out of order"},
		{"two servers, twice", lab.RedundantName, stale("power-off").receives(12, 50).inCluster(), "1.8 s", protected + "missed 0 messages, received 1 twice and 0 out of order"},
		{"two servers, late", lab.RedundantName, stale("power-off", [2]float64{10, 10.05}).receives(12, 50).inCluster(), "1.8 s", protected + "missed 0 messages, received 0 twice and 1 out of order"},
		{"two servers, both cut off", lab.RedundantName, missing("cut").inCluster(), "1.8 s", ""},
	} {
		c := tt.script.judge(tt.client)
		if text := summarise([]Cell{c})[0].tableText(); text != tt.text || c.Broken != tt.broken {
			t.Errorf("%s: %q, broken %q; want %q, %q", tt.name, text, c.Broken, tt.text, tt.broken)
		}
	}
}

func show[T any](v *T) string {
	if v == nil {
		return "-"
	}
	return fmt.Sprint(*v)
}
