//go:build slow

package experiments

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jedib0t/go-pretty/v6/text"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

var crash = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func after(d time.Duration) time.Time { return crash.Add(d) }

// trace returns the trace of a client that receives one message a second, except those in between, and loses its
// connection once.
func trace(lost time.Duration, from, to int) lab.Trace {
	t := lab.Trace{Began: crash, Ended: after(10 * time.Second), End: after(20 * time.Second)}
	for n := range 22 {
		at := after(time.Duration(n-2) * time.Second)
		t.Taken = append(t.Taken, lab.Number{N: n, At: at})
		if n < from || n >= to {
			t.Events = append(t.Events, lab.Event{At: at.UnixNano(), Kind: lab.EventReceived, N: n})
		}
	}
	t.Events = append(t.Events, lab.Event{At: after(lost).UnixNano(), Kind: lab.EventLost, Cause: "gone", SelfDetected: lost < 10*time.Second})
	return t
}

// All messages count that were published before the host was back, even if the client detected the loss only later.
func TestMeasureIncident(t *testing.T) {
	soon := measure(&lab.ClientProcess{Name: "nats.go-1s", Trace: trace(3*time.Second, 2, 6)}, false)
	if *soon.DetectedMS != 3000 || *soon.ResumedMS != 4000 || soon.Missed != 4 || soon.ComputedMS != nil {
		t.Errorf("noticed soon: %+v", soon)
	}
	late := measure(&lab.ClientProcess{Name: "nats.go", MaxDetection: 6 * time.Minute, Trace: trace(15*time.Second, 2, 18)}, false)
	if *late.DetectedMS != 15000 || late.Missed != 11 || *late.ComputedMS != 360_000 {
		t.Errorf("noticed when the host was back: %+v", late)
	}
}

// A subscriber at two servers receives again before it detects the loss. It must not miss a message.
func TestMeasureTwoServers(t *testing.T) {
	text.DisableColors()
	measureWithout := func(missing int, lost time.Duration) Result {
		trace := lab.Trace{Began: crash, Ended: after(time.Second), End: after(2 * time.Second)}
		for n := range 30 {
			at := after(time.Duration(n-10)*100*time.Millisecond + 10*time.Millisecond)
			trace.Taken = append(trace.Taken, lab.Number{N: n, At: at})
			if n != missing {
				trace.Events = append(trace.Events, lab.Event{At: at.Add(40 * time.Millisecond).UnixNano(), Kind: lab.EventReceived, N: n})
			}
		}
		trace.Events = append(trace.Events, lab.Event{At: after(lost).UnixNano(), Kind: lab.EventLost, SelfDetected: true})
		return measure(&lab.ClientProcess{Contender: lab.ForIncident()[0], Trace: trace}, false)
	}
	for lost, want := range map[time.Duration]string{900 * time.Millisecond: "[0.90 s 0.05 s 0]", 1800 * time.Millisecond: "[1.8 s 0.05 s 0]"} {
		r := measureWithout(-1, lost)
		if got := fmt.Sprint(r.row()[1:]); got != want || r.Broken != "" {
			t.Errorf("detected after %v: %s, broken %q; want %s", lost, got, r.Broken, want)
		}
	}
	if r := measureWithout(12, 900*time.Millisecond); !strings.Contains(r.Broken, "missed 1 messages") {
		t.Errorf("one message is missing, but broken is %q", r.Broken)
	}
}

// A stall that begins after the failover, for example on a busy machine, counts only as a time without messages.
func TestMeasureStallAtTwoServers(t *testing.T) {
	for stall, wantResumedMS := range map[time.Duration]int64{time.Second: 2000, 7 * time.Second: 100} {
		trace := lab.Trace{Began: crash, Ended: after(10 * time.Second), End: after(10 * time.Second)}
		for n := range 100 {
			at := time.Duration(n) * 100 * time.Millisecond
			if at <= stall || at >= stall+time.Second {
				trace.Taken = append(trace.Taken, lab.Number{N: n, At: after(at)})
				trace.Events = append(trace.Events, lab.Event{At: after(at).UnixNano(), Kind: lab.EventReceived, N: n})
			}
		}
		trace.Events = append(trace.Events,
			lab.Event{At: after(1800 * time.Millisecond).UnixNano(), Kind: lab.EventLost, SelfDetected: true},
			lab.Event{At: after(1900 * time.Millisecond).UnixNano(), Kind: lab.EventConnected})
		r := measure(&lab.ClientProcess{Redundant: true, Trace: trace}, false)
		if *r.ResumedMS != wantResumedMS || *r.DeafMS != 1000 {
			t.Errorf("stall at %v: resumed after %d ms, deaf for %d ms; want %d and 1000", stall, *r.ResumedMS, *r.DeafMS, wantResumedMS)
		}
	}
}

// Programs read these lines, so their form must not change.
func TestWriteJSON(t *testing.T) {
	var out strings.Builder
	err := report.WriteJSON(&out, []Result{{
		Broker: lab.Vigil, Fault: FaultCrash, Mode: fault.PacketsDropped, Contender: "vigil", DetectedMS: new(int64(1843)),
		Cause: "stale: <gone>", ReconnectedMS: new(int64(1850)), Resumed: true, ResumedMS: new(int64(1855)),
		Missed: 7, DeafMS: new(int64(1860)), Uncovered: new(0), SilenceMS: new(int64(1801)), RunID: "one",
		Outage: time.Second,
	}})
	want := `{"broker":"vigil","fault":"crash-fin-lost","mode":"packets-dropped","contender":"vigil","detected_ms":1843,"cause":"stale: <gone>","reconnected_ms":1850,"resumed":true,"resumed_ms":1855,"missed":7,"deaf_ms":1860,"computed_ms":null,"uncovered":0,"silence_ms":1801,"paused_ms":0,"run_id":"one"}
`
	if err != nil || out.String() != want {
		t.Errorf("error %v, got\n%swant\n%s", err, &out, want)
	}
}

func TestWriteResults(t *testing.T) {
	text.DisableColors()
	var results []Result
	for _, broker := range lab.Brokers() {
		for _, c := range clientsOf(broker) {
			r := Result{Broker: broker, Contender: c.Name, DetectedMS: new(int64(1801)), Resumed: true, ResumedMS: new(int64(12345)), Missed: 360, Outage: 12 * time.Second}
			if c.Name == "nats.go" {
				r.DetectedMS, r.ResumedMS, r.Missed = new(int64(15_000)), new(int64(15_200)), 2400
			}
			if c.Redundant {
				r.ResumedMS, r.Missed = new(int64(52)), 0
			}
			results = append(results, r)
		}
	}
	var out strings.Builder
	WriteResults(&out, results)
	for _, want := range []string{
		"Vigil's broker ", "nats-server ",
		" Vigil, reading a stream │         1.8 s │               12.3 s │    360\n",
		" nats.go as installed    │        15.0 s │               15.2 s │   2400\n",
		"┼────────\n Vigil, two servers      │         1.8 s │               0.05 s │      0\n",
		" guard.Subscribe         │         1.8 s │               0.05 s │      0\n",
		"published while the host was off",
		"missed 0 messages\nif it was subscribed at two servers, and 360 with its defaults.",
		"2400 in the 12 s",
		"Vigil and the guard report the window",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the table lacks %q:\n%s", want, &out)
		}
	}
	if !strings.HasPrefix(out.String(), " nats-server ") {
		t.Errorf("nats-server's table is not the first:\n%s", &out)
	}
	for line := range strings.Lines(out.String()) {
		if n := text.StringWidthWithoutEscSequences(strings.TrimSuffix(line, "\n")); n > 80 {
			t.Errorf("a line of %d characters on a terminal of 80: %s", n, line)
		}
	}
}

// The exit status depends on Vigil's subscriber.
func TestIncidentVerdict(t *testing.T) {
	if err := IncidentVerdict([]Result{{}, {}}); err != nil {
		t.Error(err)
	}
	if err := IncidentVerdict([]Result{{}, {Broker: lab.Vigil, Broken: "did not notice"}}); err == nil || !strings.Contains(err.Error(), "did not notice") {
		t.Errorf("got %v", err)
	}
}

func TestWindowSummary(t *testing.T) {
	results := []Result{
		{Contender: lab.GuardedRedundantName},
		{Contender: "vigil", Missed: 60, Uncovered: new(0)},
		{Contender: "nats.go", Missed: 2400},
	}
	if got := windowSummary(results); !strings.Contains(got, "No missed message was outside a reported window") {
		t.Error(got)
	}
	results = append(results,
		Result{Broker: lab.NATSServer, Contender: "nats.go-guarded", Missed: 360, Uncovered: new(2)},
		Result{Broker: lab.Vigil, Contender: "vigil", Missed: 7}) // with no window at all
	if got := windowSummary(results); !strings.HasSuffix(got, "window: 2 (nats.go with the guard, on nats-server), 7 (Vigil, on vigil).") {
		t.Error(got)
	}
}

func TestRecovery(t *testing.T) {
	for want, r := range map[string]lab.Result{
		"The run ended before it received again.":                     {},
		"after 15.2 s, because its connection was reset.":             {Cause: "read: connection reset by peer", ResumedMS: new(int64(15_200))},
		`"nats: stale connection", and received again after 358.0 s.`: {Cause: "nats: stale connection", ResumedMS: new(int64(358_000))},
	} {
		if got := (Result{Result: r}).recovery(); !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

// A subscriber that receives nothing has broken its promise only if it is at the publisher's broker.
func TestReturnToOldBroker(t *testing.T) {
	text.DisableColors()
	for server, want := range map[string]struct{ cell, broken string }{
		"nats://first:4222":  {"back at the old broker", ""},
		"nats://second:4222": {"not within the run", "did not receive again"},
	} {
		tr := trace(time.Second, 2, 22)
		back := after(11 * time.Second).UnixNano()
		tr.Events = append(tr.Events,
			lab.Event{At: back, Kind: lab.EventConnected, Server: server},
			lab.Event{At: back, Kind: lab.EventDeaf, From: crash.UnixNano(), To: back})
		r := measure(&lab.ClientProcess{Name: "vigil", Trace: tr}, returnedTo("first:4222", tr))
		if r.row()[2] != want.cell || r.Broken != want.broken || r.Resumed {
			t.Errorf("at %s: row %v, broken %q, resumed %v; want %q", server, r.row(), r.Broken, r.Resumed, want)
		}
	}
}

func TestRareAlarmsAreNotRoundedToZero(t *testing.T) {
	var out strings.Builder
	WriteAlarms(&out, []AlarmResult{{Broker: lab.Vigil, Contender: "vigil", FalseAlarmsPerMin: 0.2}})
	if !strings.Contains(out.String(), " 0.2 ") {
		t.Error(&out)
	}
}
