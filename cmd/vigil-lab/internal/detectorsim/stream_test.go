//go:build slow

package detectorsim

import (
	"math/rand/v2"
	"testing"
	"time"
)

// latencies simulates rounds like those that were measured on real sockets. Each round sends a
// probe, then one more every burst, starting after from, and ends when all answers have arrived.
// latencies returns the time to the first answer of each round.
func latencies(t *testing.T, loss float64, from, burst time.Duration, rounds int) []time.Duration {
	r := rand.New(rand.NewPCG(1, 2))
	var s *stream
	var now time.Duration
	var all []time.Duration
	for i := range rounds {
		if i%40 == 0 { // a new connection, as in the measurement
			s, now = newStream(r, loss, 500*time.Microsecond, episodes{start: never, end: never}), 0
		}
		start, sent, got := now, 1, 0
		s.send(now)
		next := never
		if burst > 0 {
			next = start + from
		}
		first := time.Duration(-1)
		for got < sent || first < 0 {
			if at := s.next(); at == never && next == never {
				t.Fatalf("round %d: no event is due, but only %d of %d answers have arrived", i, got, sent)
			} else if next < at {
				now = next
				if first >= 0 || now-start > time.Second {
					next = never
					continue
				}
				s.send(now)
				sent++
				next += burst
				continue
			} else {
				now = at
			}
			if _, ok := s.advance(); ok {
				got++
				if first < 0 {
					first = now - start
				}
			}
		}
		all = append(all, first)
		now += 600 * time.Millisecond
		for s.next() <= now {
			s.advance()
		}
	}
	return all
}

func shareOver(all []time.Duration, over time.Duration) float64 {
	n := 0
	for _, d := range all {
		if d > over {
			n++
		}
	}
	return float64(n) / float64(len(all))
}

// measured has the share of answers that took longer than 100, 190, 450, 900 and 3000 ms. 16,000
// probes were sent on 400 connections between two network namespaces, with packets dropped at
// random at both ends (nftables numgen). The round trip was below 1 ms, and the kernel Linux 6.18.
// The rows differ in the loss, in the time of the first burst probe after the first probe, and in
// the time between burst probes.
var measured = []struct {
	loss        float64
	from, burst time.Duration
	later       [5]float64
}{
	{.01, 0, 0, [5]float64{.0196, .0196, .00006, .00006, 0}},
	{.01, 75 * ms, 75 * ms, [5]float64{.00038, .00025, 0, 0, 0}},
	{.10, 0, 0, [5]float64{.1865, .1865, .0134, .0029, .00037}},
	{.10, 300 * ms, 75 * ms, [5]float64{.1936, .1936, .0063, .0011, .00013}},
	{.10, 75 * ms, 75 * ms, [5]float64{.0449, .0249, .0021, .00044, .00006}},
	{.10, 50 * ms, 50 * ms, [5]float64{.0378, .0209, .0033, .00081, .00013}},
	{.10, 100 * ms, 100 * ms, [5]float64{.1933, .0371, .0034, .0013, .00025}},
	{.20, 0, 0, [5]float64{.3614, .3605, .1040, .0436, .0075}},
	{.20, 75 * ms, 75 * ms, [5]float64{.1801, .1155, .0355, .0132, .0033}},
	{.20, 50 * ms, 50 * ms, [5]float64{.1630, .0969, .0317, .0128, .0028}},
}

// Late answers are at most factor times as frequent or as rare in the model of TCP as measured. Rows with
// fewer than enough late answers are not compared.
// The model's timers are exact, while the kernel's are sometimes about 50 ms late. So the test does
// not compare at 250 ms, just after the first timer.
func TestStreamFitsMeasurements(t *testing.T) {
	const factor, enough = 6, 10. / 16_000
	for _, m := range measured {
		all := latencies(t, m.loss, m.from, m.burst, 100_000)
		for i, over := range []time.Duration{100 * ms, 190 * ms, 450 * ms, 900 * ms, 3000 * ms} {
			got, want := shareOver(all, over), m.later[i]
			t.Logf("loss %v, burst %v from %v: %.4f %% later than %v, measured %.4f %%", m.loss, m.burst, m.from, 100*got, over, 100*want)
			if want >= enough && (got > factor*want || got < want/factor) {
				t.Errorf("loss %v, burst %v from %v: %.4f %% later than %v, measured %.4f %%", m.loss, m.burst, m.from, 100*got, over, 100*want)
			}
		}
	}
}

// With any loss, each probe is answered once, in order and not before a round trip. The stream is
// idle afterwards.
func TestStreamDelivers(t *testing.T) {
	for _, loss := range []float64{0, .05, .3} {
		r := rand.New(rand.NewPCG(3, 4))
		s := newStream(r, loss, 20*ms, newEpisodes(r, time.Minute, exponential(time.Second)))
		var sent []time.Duration
		now, probes := time.Duration(0), time.Duration(0)
		for answers := 0; answers < 2000; {
			if at := s.next(); probes <= at {
				now = probes
				s.send(now)
				sent = append(sent, now)
				probes += exponential(600 * ms)(r)
			} else if now = at; true {
				if a, ok := s.advance(); ok {
					if !a.answer || a.probeSent != sent[answers] || now < a.probeSent+20*ms {
						t.Fatalf("loss %v: answer %d to the probe of %v at %v, which was sent at %v", loss, answers, a.probeSent, now, sent[answers])
					}
					answers++
				}
			}
		}
		for s.next() != never {
			s.advance()
		}
		if !s.idle() {
			t.Errorf("loss %v: the stream is not idle although no event is due", loss)
		}
	}
}
