package detectorsim

//vigil:pure

import (
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"time"

	"vigil/cmd/vigil-lab/internal/report"
)

// Result has the measures of a detector in a model. The package comment defines T_D, λ_M, T_M and P_A.
type Result struct {
	Model    Model
	Detector Detector

	// Detection is T_D, the time from the peer's end until the detector returns Dead.
	Detection Spread
	// Missed is the number of dead peers that were not detected within maxDetection, 5 minutes. They
	// are included in Detection with this time.
	Missed int

	// Days is the simulated time with a living peer, and Mistakes the number of false alarms in this
	// time. λ_M is Mistakes / Days.
	Days     float64
	Mistakes int
	// MistakeTime is T_M, the mean duration of a mistake: until a byte arrives on a new connection. It
	// is 0 if there were no mistakes.
	MistakeTime time.Duration
	// Accuracy is P_A, the share of the time without a mistake.
	Accuracy float64
	// BytesPerSecond is the size of all probes and answers, as Ethernet frames, divided by the
	// time.
	BytesPerSecond float64
}

// Spread summarises many measurements.
type Spread struct{ Min, Mean, P99, Max time.Duration }

// MistakesPer30Days returns λ_M.
func (r Result) MistakesPer30Days() float64 { return float64(r.Mistakes) / r.Days * 30 }

// Recurrence returns T_MR, the mean time between two mistakes. If there were none, it returns the
// whole simulated time, which is a lower bound.
func (r Result) Recurrence() time.Duration {
	return time.Duration(r.Days * 24 * float64(time.Hour) / float64(max(1, r.Mistakes)))
}

// Length is the length of a measurement. More simulated time makes the results more exact.
type Length struct {
	Days  float64 // simulated time with a living peer, to count mistakes
	Kills int     // how many times the peer dies, to measure the detection time
	Seed  uint64  // of the random numbers
}

const (
	day = 24 * time.Hour
	// maxDetection is how long the simulation waits until a dead peer is detected.
	maxDetection = 5 * time.Minute
)

// Measure simulates a detector in a model. The result depends only on the arguments.
func Measure(m Model, d Detector, length Length) Result {
	r := Result{Model: m, Detector: d, Days: length.Days}
	r.measureMistakes(newSimulation(m, d, length.Seed, 0), m)
	r.measureDetection(m, d, length)
	return r
}

// newSimulation creates a simulation. With the same seed, each number results in different random numbers.
func newSimulation(m Model, d Detector, seed, number uint64) *simulation {
	h := fnv.New64a()
	h.Write([]byte(m.Name + "\x00" + d.Name))
	rng := rand.New(rand.NewPCG(seed, h.Sum64()+number))
	s := &simulation{rng: rng, start: epoch, newWatcher: d.newWatcher(m), net: m.network(rng),
		pauses: newEpisodes(rng, m.pausesEvery, m.pauseLength)}
	s.reconnect()
	return s
}

// measureMistakes counts the mistakes and their duration with a living peer.
func (r *Result) measureMistakes(s *simulation, m Model) {
	end := time.Duration(r.Days * float64(day))
	var mistakeTime time.Duration
	for s.now < end {
		if !s.run(end) {
			break // no further mistake until end
		}
		r.Mistakes++
		// The mistake lasts until a byte arrives on a new connection.
		start := s.now
		for connected := false; !connected && s.now < end; {
			s.reconnect()
			connected = !s.runUntilByte(end)
		}
		mistakeTime += s.now - start
	}
	if r.Mistakes > 0 {
		r.MistakeTime = mistakeTime / time.Duration(r.Mistakes)
	}
	r.Accuracy = 1 - float64(mistakeTime)/float64(end)
	r.BytesPerSecond = float64(s.probes*int64(m.probeBytes)+s.answers*int64(m.answerBytes)) / end.Seconds()
}

// measureDetection measures the detection time. It runs a simulation for each death of the peer. The peer
// dies at a random moment, after the detector has measured the network, and never during a mistake.
func (r *Result) measureDetection(m Model, d Detector, length Length) {
	if length.Kills == 0 {
		return
	}
	times := make([]time.Duration, 0, length.Kills)
	var sum time.Duration
	for i := range length.Kills {
		s := newSimulation(m, d, length.Seed, uint64(1+i))
		end := d.learnTime + time.Duration(s.rng.Float64()*float64(max(d.learnTime, time.Minute)))
		for s.now < end {
			if s.run(end) {
				s.reconnect()
				s.runUntilByte(end + time.Hour)
			}
		}
		if _, paused := s.pauses.advanceTo(s.now); paused { // the peer dies after the pause of our process
			s.now = s.pauses.end
		}
		died := s.now
		s.net.killPeer(died)
		if !s.run(died + maxDetection) {
			r.Missed++
		}
		times = append(times, s.now-died)
		sum += s.now - died
	}
	slices.Sort(times)
	r.Detection = Spread{Min: times[0], Max: times[len(times)-1], Mean: sum / time.Duration(len(times)),
		P99: report.Quantile(times, 0.99)}
}
