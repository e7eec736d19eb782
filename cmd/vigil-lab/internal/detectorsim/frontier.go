package detectorsim

//vigil:pure

import (
	"fmt"
	"slices"
	"time"

	"vigil/heartbeat"
	"vigil/heartbeat/research"
)

// Family has one detector with different timeouts. On a network without losses, all members send one probe
// per second. So only the timeout makes the difference.
type Family struct {
	Name    string
	Members []Detector
}

// probeInterval is the time between two probes.
const probeInterval = time.Second

// Families returns the families to compare. The first one is Vigil's default detector.
func Families() []Family {
	timeouts := []time.Duration{150 * ms, 300 * ms, 450 * ms, 600 * ms, 900 * ms, 1200 * ms, 1500 * ms,
		2 * probeInterval, 5 * probeInterval / 2, 3 * probeInterval, 4 * probeInterval, 6 * probeInterval, 8 * probeInterval}
	families := []Family{{Name: "default"}, {Name: "no burst"}, {Name: "fixed timeout"}, {Name: "nats.go"}, {Name: "chen"}, {Name: "phi"}}
	add := func(name string, d Detector) {
		i := slices.IndexFunc(families, func(f Family) bool { return f.Name == name })
		d.Name = fmt.Sprintf("%s %d", name, len(families[i].Members))
		families[i].Members = append(families[i].Members, d)
	}
	for _, timeout := range timeouts { // timeout is the time from an unanswered probe until the peer counts as dead
		interval := timeout / 3
		plain := heartbeat.Config{Idle: probeInterval, Interval: interval, Probes: 3}
		burst := plain
		burst.Burst = heartbeat.Within(interval*20/3 + 20).Burst // for this argument, Within returns the same Interval
		add("default", schedule("", "", burst))
		add("no burst", schedule("", "", plain))
		add("fixed timeout", Detector{newWatcher: forAllModels(func(now time.Time) Watcher { return newFixedTimeout(now, probeInterval, probeInterval+timeout) })})
		add("chen", method("", "", research.Chen{Interval: probeInterval, Margin: timeout}, time.Minute))
	}
	for maxUnanswered := range 8 {
		add("nats.go", Detector{newWatcher: forAllModels(func(now time.Time) Watcher { return newPingCounter(now, probeInterval, maxUnanswered) })})
	}
	for _, threshold := range []float64{1, 3, 8, 16} {
		add("phi", method("", "", research.Phi{Threshold: threshold, Interval: probeInterval, Pause: -1}, 4*time.Minute))
	}
	for _, pause := range []time.Duration{300 * ms, 900 * ms, 1500 * ms, 2 * probeInterval, 3 * probeInterval} {
		add("phi", method("", "", research.Phi{Interval: probeInterval, Pause: pause}, 4*time.Minute))
	}
	return families
}

// Frontier has the results of a family in a model: the longer the timeout, the rarer the mistakes.
type Frontier struct {
	Model  Model
	Family string
	Points []Result // sorted by detection time
}

// FrontierCells returns the measurements that Frontiers needs.
func FrontierCells(models []Model) []Cell {
	var cells []Cell
	for _, m := range models {
		for _, f := range Families() {
			cells = append(cells, Cells([]Model{m}, f.Members)...)
		}
	}
	return cells
}

// Frontiers returns a Frontier for each model and family. results are the results of FrontierCells with the
// same models.
func Frontiers(models []Model, results []Result) []Frontier {
	var all []Frontier
	for _, m := range models {
		for _, f := range Families() {
			points := slices.Clone(results[:len(f.Members)])
			results = results[len(f.Members):]
			slices.SortStableFunc(points, func(a, b Result) int { return int(a.Detection.P99 - b.Detection.P99) })
			all = append(all, Frontier{Model: m, Family: f.Name, Points: points})
		}
	}
	return all
}
