package research

import (
	"math"
	"math/rand/v2"
	"testing"
)

// The running sums give the same results as a new computation for each sample.
func TestWindow(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newWindow(7)
	if w.mean() != 0 || w.deviation() != 0 {
		t.Error("an empty window has a mean or a deviation")
	}
	var all []float64
	for range 1000 {
		x := r.ExpFloat64() * 1000
		w.add(x)
		all = append(all, x)
		last := all[max(0, len(all)-7):]
		mean, squares := 0.0, 0.0
		for _, x := range last {
			mean += x / float64(len(last))
		}
		for _, x := range last {
			squares += (x - mean) * (x - mean) / float64(len(last))
		}
		if math.Abs(w.mean()-mean) > 1e-6 || math.Abs(w.deviation()-math.Sqrt(squares)) > 1e-3 {
			t.Fatalf("mean %v, deviation %v, want %v, %v", w.mean(), w.deviation(), mean, math.Sqrt(squares))
		}
	}
}
