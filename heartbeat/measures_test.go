package heartbeat

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// Every duration is in its step, and no step is wider than an eighth of a doubling.
func TestDelaySteps(t *testing.T) {
	for step := range delaySteps {
		begin, end := stepStart(step), stepStart(step+1)
		if stepOf(begin) != step || stepOf(end-1) != step {
			t.Fatalf("step %d from %v to %v: the ends are in steps %d and %d", step, begin, end, stepOf(begin), stepOf(end-1))
		}
		if float64(end)/float64(begin) > 1.126 {
			t.Fatalf("step %d from %v to %v", step, begin, end)
		}
	}
	for d, want := range map[time.Duration]int{-1: 0, 0: 0, 1: 0, lost: delaySteps - 1, time.Hour: delaySteps - 1} {
		if got := stepOf(d); got != want {
			t.Errorf("%v is in step %d, want %d", d, got, want)
		}
	}
}

// Until the counts are halved, they are exact except for the width of a step. After that, the
// shares stay the same.
func TestDelays(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	s := delays{limit: 1000}
	var all []time.Duration
	for range 1000 {
		d := time.Duration(r.ExpFloat64() * float64(20*time.Millisecond))
		s.add(d)
		all = append(all, d)
	}
	slices.Sort(all)
	b := s.beyond()
	for _, i := range []int{100, 500, 900, 990} {
		if got := int(b.atLeast(all[i])); got < 1000-i || got > 1000-i+130 {
			t.Errorf("%d took %v or longer, want %d or a few more", got, all[i], 1000-i)
		}
		if got := s.quantile(float64(i) / 1000); got < all[i-1] || float64(got) > 1.13*float64(all[i-1]) {
			t.Errorf("quantile %v is %v, want %v", float64(i)/1000, got, all[i-1])
		}
	}
	for range 100_000 {
		s.add(time.Duration(r.ExpFloat64() * float64(20*time.Millisecond)))
	}
	sum := 0
	for _, n := range s.counts {
		sum += int(n)
	}
	if sum != int(s.total) || sum > 1000 || sum < 400 {
		t.Errorf("total %d, sum %d", s.total, sum)
	}
	if got := s.beyond().atLeast(20*time.Millisecond) / float64(sum); got < 0.3 || got > 0.5 {
		t.Errorf("a share of %v took the mean or longer, want 0.37", got)
	}
}

// A single loss disappears, but not always when the counts are first halved.
func TestDelaysForgetARareLoss(t *testing.T) {
	const limit = 100
	longest := 0
	for earlier := limit; earlier < 2*limit; earlier++ {
		s := delays{limit: limit}
		for range earlier {
			s.add(time.Millisecond)
		}
		s.add(lost)
		later := 0
		for ; s.quantile(1) > time.Second && later < 2*limit; later++ {
			s.add(time.Millisecond)
		}
		longest = max(longest, later)
	}
	if longest < limit*3/4 || longest > limit {
		t.Errorf("a loss counts for up to %d answers, want about %d", longest, limit)
	}
}

// fitTail finds the mean of exponential durations, and ignores a single outlier.
func TestExtremes(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	const mean = 100 * time.Millisecond
	for _, n := range []int{10, 1000, periodLength, 3 * periodLength} {
		var e extremes
		var all []time.Duration
		for range n {
			d := time.Duration(r.ExpFloat64() * float64(mean))
			e.add(d)
			all = append(all, d)
		}
		kept := all[max(0, (n-1)/periodLength-1)*periodLength:]
		slices.Sort(kept)
		slices.Reverse(kept)
		got := e.fitTail(0)
		from, often, excess := got.threshold, got.probability, got.meanExcess
		at := min(len(kept), extremesKept) - 1
		if n > extremesKept && from != kept[at] {
			t.Errorf("%d spans: tail from %v, want %v", n, from, kept[at])
		}
		if low, high := 0.5*float64(mean), 3*float64(mean); float64(excess) < low || float64(excess) > high {
			t.Errorf("%d spans: excess %v, want about %v", n, excess, mean)
		}
		if want := 8 / float64(len(kept)); n > extremesKept && (often < want || often > 1.4*want) {
			t.Errorf("%d spans: a share of %v is in the tail, want %v and a deviation", n, often, want)
		}
	}
	var e extremes
	for range 1000 {
		e.add(time.Millisecond)
	}
	e.add(time.Second)
	if got := e.fitTail(10 * time.Millisecond); got.probability != 0 {
		t.Errorf("with one outlier the probability is %v, want 0", got.probability)
	}
	e.add(time.Second)
	if got := e.fitTail(10 * time.Millisecond); got.threshold != 10*time.Millisecond || got.probability < 1./1002 || got.meanExcess < 900*time.Millisecond {
		t.Errorf("with two outliers the tail is %+v", got)
	}
}
