//go:build slow

package detectorsim

import (
	"math"
	"slices"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// above returns the points of other that are better than the frontier of ours: about the same
// detection time or shorter, and fewer mistakes than chance explains.
func above(ours, other Frontier) (points []Result) {
	for _, p := range other.Points {
		fewest := math.MaxInt
		for _, o := range ours.Points {
			if float64(o.Detection.P99) <= 1.05*float64(p.Detection.P99) {
				fewest = min(fewest, o.Mistakes)
			}
		}
		if fewest == math.MaxInt {
			continue // no point of ours is as fast
		}
		if slack := 3*math.Sqrt(float64(fewest+p.Mistakes)) + 0.02*float64(p.Mistakes); float64(fewest) > float64(p.Mistakes)+slack {
			points = append(points, p)
		}
	}
	return points
}

// No other detector is better than the default in any model. The exception is a timeout shorter
// than the round trip: then detectors are better that know the round trip, or that count from when
// a probe was due.
func TestDefaultIsOnTheFrontier(t *testing.T) {
	testenv.NeedLong(t)
	skipWithRaceDetector(t)
	models, length := Models(), Length{Days: 3, Kills: 1000, Seed: 1}
	results, err := Run(t.Context(), FrontierCells(models), length, func(int, Cell) {})
	if err != nil {
		t.Fatal(err)
	}
	var ours Frontier
	for _, f := range Frontiers(models, results) {
		if f.Family == Families()[0].Name {
			ours = f
			continue
		}
		for _, p := range above(ours, f) {
			if f.Model.Name == "jitter" && p.Detection.P99 < probeInterval+250*ms {
				continue // the timeout is 150 ms, the round trip up to 250 ms
			}
			t.Errorf("%s: %s is better than the default: it detects a dead peer within %v, with %d mistakes",
				f.Model.Name, p.Detector.Name, p.Detection.P99.Round(ms), p.Mistakes)
		}
	}
}

// All families send probes at the same rate on a perfect network.
func TestEqualHeartbeatRate(t *testing.T) {
	m, _ := FindModel("stream-0%")
	for _, f := range Families() {
		for _, d := range f.Members {
			if len(f.Members) < 5 {
				t.Errorf("%s has %d members", f.Name, len(f.Members))
			}
			if f.Name == "nats.go" && d.Name == "nats.go 0" {
				continue // returns Dead before the first probe
			}
			r := Measure(m, d, Length{Days: 0.05, Kills: 1, Seed: 1})
			if want := float64(streamProbe + streamAnswer); math.Abs(r.BytesPerSecond-want) > 0.04*want {
				t.Errorf("%s: %v bytes per second, want %v", d.Name, r.BytesPerSecond, want)
			}
		}
	}
}

func TestFrontiersAreSorted(t *testing.T) {
	models := Panels()[:1]
	results, err := Run(t.Context(), FrontierCells(models), Length{Days: 0.01, Kills: 20, Seed: 1}, func(int, Cell) {})
	if err != nil {
		t.Fatal(err)
	}
	all := Frontiers(models, results)
	if len(all) != len(Families()) {
		t.Fatalf("%d frontiers of %d families", len(all), len(Families()))
	}
	for i, f := range all {
		if f.Family != Families()[i].Name || len(f.Points) != len(Families()[i].Members) {
			t.Errorf("frontier %d is %s with %d points", i, f.Family, len(f.Points))
		}
		if !slices.IsSortedFunc(f.Points, func(a, b Result) int { return int(a.Detection.P99 - b.Detection.P99) }) {
			t.Errorf("%s is not sorted by detection time", f.Family)
		}
	}
}

// pingCounter behaves like nats.go: it returns Dead maxUnanswered to maxUnanswered + 1 intervals
// after the last answer, and a late tick counts as one.
func TestCounter(t *testing.T) {
	c := newPingCounter(epoch, time.Second, 2)
	now := epoch
	var got []string
	for range 5 {
		now = now.Add(time.Second)
		got = append(got, c.Step(now).String())
		if len(got) == 2 {
			c.Answered(now, now.Add(10*ms))
		}
	}
	if want := []string{"probe", "probe", "probe", "probe", "dead"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	c = newPingCounter(epoch, time.Second, 2)
	if c.Step(epoch.Add(time.Hour)).String() != "probe" || c.Next() != epoch.Add(time.Hour+time.Second) {
		t.Error("a late tick is not one tick")
	}
}
