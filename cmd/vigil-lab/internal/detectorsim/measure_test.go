//go:build slow

package detectorsim

import (
	"context"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/testenv"
)

// skipWithRaceDetector skips a test under the race detector if it simulates many days in one goroutine.
func skipWithRaceDetector(t *testing.T) {
	t.Helper()
	if raceDetector {
		t.Skip("long statistics; TestMeasureAgain has the concurrency")
	}
}

func find(t *testing.T, model, detector string) (Model, Detector) {
	t.Helper()
	m, ok := FindModel(model)
	if !ok {
		t.Fatalf("no model %q", model)
	}
	return m, findDetector(t, detector)
}

func findDetector(t *testing.T, name string) Detector {
	t.Helper()
	all := Detectors()
	k := slices.IndexFunc(all, func(d Detector) bool { return d.Name == name })
	if k < 0 {
		t.Fatalf("no detector %q", name)
	}
	return all[k]
}

// The result of Measure depends only on its arguments, not on other measurements at the same time.
// Another seed gives another result.
func TestMeasureAgain(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	cells := Cells(Models(), Detectors())
	length := Length{Days: 0.004, Kills: 4, Seed: 7}
	results, err := Run(t.Context(), cells, length, func(int, Cell) {})
	if err != nil {
		t.Fatal(err)
	}
	differ := 0
	for i, c := range cells {
		// Remove the functions, which cannot be compared.
		plain := func(r Result) Result { r.Model, r.Detector = Model{}, Detector{}; return r }
		if got := Measure(c.Model, c.Detector, length); !reflect.DeepEqual(plain(got), plain(results[i])) {
			t.Errorf("%s, %s: %+v and %+v", c.Model.Name, c.Detector.Name, plain(got), plain(results[i]))
		}
		if got := Measure(c.Model, c.Detector, Length{Days: 0.004, Kills: 4, Seed: 8}); got.Detection != results[i].Detection {
			differ++
		}
	}
	if differ != len(cells) {
		t.Errorf("another seed changed %d of %d", differ, len(cells))
	}
}

func TestRunIsCancelled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	done := 0
	_, err := Run(ctx, Cells(Models(), Detectors()), Length{Days: 0.1, Kills: 1, Seed: 1}, func(n int, _ Cell) {
		done = n
		cancel()
	})
	if err != context.Canceled || done > 50 {
		t.Errorf("error %v after %d cells", err, done)
	}
}

// On a perfect network T_D is known. A peer that dies at any moment between two answers is detected
// a Bound after the first of them.
func TestDetectionTime(t *testing.T) {
	m, d := find(t, "delay-constant", "default")
	r := Measure(m, d, Length{Days: 1, Kills: 4000, Seed: 1})
	c := heartbeat.Default()
	const trip = 50 * ms
	// The silence at the peer's end is from -trip/2, if the last answer is still in transit, to
	// Idle + trip/2.
	least, most := c.Bound()-c.Idle-trip/2, c.Bound()+trip/2
	if got := r.Detection; got.Min < least || got.Min > least+20*ms || got.Max > most || got.Max < most-20*ms || (got.Mean-(least+most)/2).Abs() > 20*ms {
		t.Errorf("T_D %+v, want from %v to %v", got, least, most)
	}
	if want := float64(datagramProbe+datagramAnswer) / (c.Idle + trip).Seconds(); r.Mistakes != 0 || r.Accuracy != 1 || math.Abs(r.BytesPerSecond-want) > 0.1 {
		t.Errorf("%+v, want %v bytes per second", r, want)
	}
}

// For datagrams, the number of false alarms matches the Recurrence that Objective.Configure
// computes.
func TestRecurrenceAsComputed(t *testing.T) {
	testenv.NeedLong(t)
	skipWithRaceDetector(t)
	for _, loss := range []float64{.1, .2, .3} {
		o := heartbeat.Objective{Within: time.Second, Recurrence: 10 * time.Minute, Datagrams: true}
		there := 1 - (1-loss)*(1-loss)
		const mean = 20 * ms
		c, promise := o.Configure(func(d time.Duration) float64 {
			return there + (1-there)*math.Exp(-float64(d)/float64(mean))
		})
		m := lossyDatagrams(int(100*loss + 0.5))
		r := Measure(m, schedule("configured", "", c), Length{Days: 20, Seed: 1})
		// The time between two silences is Idle and a round trip, and longer if a probe is lost.
		period := (float64(c.Idle) + float64(mean) + there*float64(c.Interval)) / float64(c.Idle)
		want := r.Days * 24 * float64(time.Hour) / (float64(promise.Recurrence) * period)
		if low, high := want*0.95-4*math.Sqrt(want), want*1.05+4*math.Sqrt(want); float64(r.Mistakes) < low || float64(r.Mistakes) > high {
			t.Errorf("loss %v, %+v: %d alarms in %v days, want %.0f", loss, c, r.Mistakes, r.Days, want)
		}
		t.Logf("loss %v, %+v: %d alarms in %v days, computed %.0f", loss, c, r.Mistakes, r.Days, want)
	}
}

// nfds is the detector to which theorem 5 of Chen, Toueg and Aguilera applies. The peer sends a
// heartbeat every eta by itself. At i × eta + delta, a heartbeat with number i or later must have
// arrived.
type nfds struct{ eta, delta float64 }

// recurrence returns E(T_MR) according to the theorem, for a loss and exponential delays.
func (n nfds) recurrence(loss, mean float64) float64 {
	late := func(d float64) float64 { return loss + (1-loss)*math.Exp(-max(d, 0)/mean) }
	u0 := 1.0
	for j := range int(math.Ceil(n.delta/n.eta)) + 1 {
		u0 *= late(n.delta - float64(j)*n.eta)
	}
	q0 := (1 - loss) * (1 - math.Exp(-(n.delta+n.eta)/mean))
	return n.eta / (q0 * u0)
}

// simulate simulates a number of heartbeats and returns the number of mistakes.
func (n nfds) simulate(r *rand.Rand, loss, mean float64, beats int) (mistakes int) {
	ahead := int(math.Ceil(n.delta / n.eta))
	arrivals := make([]float64, beats+ahead+1)
	for i := range arrivals {
		arrivals[i] = float64(i)*n.eta + r.ExpFloat64()*mean
		if r.Float64() < loss {
			arrivals[i] = math.Inf(1)
		}
	}
	trusted := true
	for i := range beats {
		at, end := float64(i)*n.eta+n.delta, float64(i+1)*n.eta+n.delta
		first := math.Inf(1) // arrival of the first heartbeat that counts in [at, end)
		for j := i; j <= i+ahead; j++ {
			first = min(first, arrivals[j])
		}
		if trusted && first > at {
			mistakes++
		}
		trusted = first < end
	}
	return mistakes
}

// The theorem gives the result of the example in the paper, and matches a simulation.
func TestChenTheorem(t *testing.T) {
	// The example: T_D ≤ 30 s and one mistake in 30 days need eta = 9.97 s and delta = 20.03 s.
	if got := (nfds{9.97, 20.03}).recurrence(0.01, 0.02) / 86400; math.Abs(got-55.5) > 0.5 {
		t.Errorf("E(T_MR) of the paper's example is %.1f days, want 55.5", got)
	}
	for _, n := range []nfds{{1, 0.5}, {1, 1.5}, {0.5, 1.2}} {
		const loss, mean, beats = 0.1, 0.1, 2_000_000
		got := n.simulate(rand.New(rand.NewPCG(1, 1)), loss, mean, beats)
		want := beats * n.eta / n.recurrence(loss, mean)
		if math.Abs(float64(got)-want) > 4*math.Sqrt(want)+0.01*want {
			t.Errorf("%+v: %d mistakes, want %.0f", n, got, want)
		}
	}
}

// The default detects a dead peer within two seconds. With 1 % loss, or with ten pauses of this
// process a day, there is no false alarm: in 30 days with VIGIL_TEST=long.
func TestDefaultKeepsItsWord(t *testing.T) {
	testenv.NeedAll(t)
	skipWithRaceDetector(t)
	for _, name := range []string{"datagram-1%", "stream-1%", "local-pauses", "local-pauses-long", "congestion", "jitter", "delay-pareto"} {
		m, d := find(t, name, "default")
		r := Measure(m, d, Length{Days: testenv.Pick(0, 2.0, 30), Kills: 2000, Seed: 1})
		if r.Mistakes > 0 || r.Missed > 0 {
			t.Errorf("%s: %d false alarms, %d dead peers not detected", name, r.Mistakes, r.Missed)
		}
		if bound := 2 * time.Second; r.Detection.P99 > bound {
			t.Errorf("%s: detected within %v, want %v", name, r.Detection.P99, bound)
		}
	}
}

// If a process pauses at times, the check for its own pauses reduces false alarms by a factor of
// 50. The Lifeguard paper reports the same effect.
func TestPauseCheck(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	skipWithRaceDetector(t)
	days := map[string]float64{"local-pauses-long": 8} // enough for 50 false alarms without the check
	if testenv.Long() {
		days["local-pauses"] = 50
	}
	for name := range days {
		m, guarded := find(t, name, "default")
		_, not := find(t, name, "unguarded")
		length := Length{Days: days[name], Seed: 1}
		with, without := Measure(m, guarded, length), Measure(m, not, length)
		if with.Mistakes*50 > without.Mistakes || without.Mistakes < 50 {
			t.Errorf("%s: %d false alarms with the check for pauses, %d without", name, with.Mistakes, without.Mistakes)
		}
	}
}

// The number of false alarms of an objective matches its Promise, or is at most that of the
// default.
func TestObjectiveKeepsItsWord(t *testing.T) {
	testenv.NeedLong(t)
	skipWithRaceDetector(t)
	const days, end = 4, 4 * day
	for _, m := range Models() {
		d := findDetector(t, "objective")
		w := newSimulation(m, d, 1, 0)
		alarms, promised := 0, 0.0
		for w.now < end {
			from := w.now
			p := w.watcher.(heartbeat.Detector).Promise()
			if w.run(min(w.now+time.Minute, end)) {
				alarms++
				w.reconnect()
			}
			if p.Recurrence > 0 {
				promised += float64(w.now-from) / float64(p.Recurrence)
			}
		}
		plain := findDetector(t, "default")
		if r := Measure(m, plain, Length{Days: days, Seed: 1}); float64(alarms) > promised+3*math.Sqrt(promised)+3 && alarms > r.Mistakes {
			t.Errorf("%s: %d false alarms, %.1f promised, %d with the default", m.Name, alarms, promised, r.Mistakes)
		}
		t.Logf("%s: %d false alarms in %d days, %.2f promised", m.Name, alarms, days, promised)
	}
}
