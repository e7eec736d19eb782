//go:build slow

package matrix

import (
	"context"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// liars are clients that report wrong things: Vigil's subscriber, whose events are changed.
func liars() []lab.Contender {
	lie := func(name string, change func(e lab.Event, report func(lab.Event))) lab.Contender {
		honest := lab.ForMatrix()[0]
		return lab.Contender{Name: name, MaxDetection: honest.MaxDetection, Join: func(ctx context.Context, p lab.JoinConfig) (lab.Client, error) {
			report := p.Report
			p.Report = func(e lab.Event) { change(e, report) }
			return honest.Join(ctx, p)
		}}
	}
	deafEarlier := func(by time.Duration) func(lab.Event, func(lab.Event)) {
		return func(e lab.Event, report func(lab.Event)) {
			if e.Kind == lab.EventDeaf {
				e.From -= int64(by)
			}
			report(e)
		}
	}
	deaf, err := lab.ContenderNamed("none")
	if err != nil {
		panic(err)
	}
	deaf.Name = "never-notices"
	return []lab.Contender{
		deaf,
		lie("cries-wolf", func(e lab.Event, report func(lab.Event)) {
			report(e)
			if e.Kind == lab.EventReceived && e.N%40 == 0 {
				report(lab.Event{Kind: lab.EventLost, Cause: "a feeling", SelfDetected: true})
				report(lab.Event{Kind: lab.EventConnected})
			}
		}),
		lie("boasts", deafEarlier(3*time.Second)),
		lie("belittles", deafEarlier(-3*time.Second)),
	}
}

// needPackets skips a test if packets cannot be dropped.
func needPackets(t *testing.T) {
	t.Helper()
	_, reason := fault.Best()
	testenv.NeedHosts(t, reason)
}

// The lab detects clients with wrong reports.
func TestLiars(t *testing.T) {
	testenv.NeedAll(t)
	needPackets(t)
	m := Matrix{
		Faults: []string{"nat-evicted", "healthy"}, Brokers: []string{lab.Vigil}, Activities: []Activity{Receiving},
		Contenders: []string{"vigil"}, extra: liars(), Quick: true,
	}
	found, err := m.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	checkVerdict(t, found)
	for _, c := range found.Cells {
		var ok bool
		switch c.Contender {
		case "vigil":
			ok = c.FalseAlarms == 0 && (!c.Dead || c.CauseRight != nil && *c.CauseRight && *c.Uncovered == 0 && *c.Contradicted == 0)
		case "never-notices":
			ok = c.FalseAlarms == 0 && (!c.Dead || c.DetectedMS == nil && *c.DeafMS > 4000 && c.ComputedText == "never")
		case "cries-wolf":
			ok = c.FalseAlarms > 0
		case "boasts":
			ok = !c.Dead || *c.Contradicted > 10 && *c.Uncovered == 0
		case "belittles":
			ok = !c.Dead || *c.Uncovered > 10 && *c.Contradicted == 0
		}
		if !ok {
			t.Errorf("%s, %s: not found out: %+v", c.Contender, c.Fault, c)
		}
	}
	if len(found.Cells) != 2*5 {
		t.Errorf("%d cells, want %d", len(found.Cells), 2*5)
	}
}
