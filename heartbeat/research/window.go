package research

//vigil:pure

import "math"

// window keeps the latest samples, in seconds, and computes their mean and standard deviation.
type window struct {
	ring    []float64
	limit   int     // length of ring when it is full
	next    int     // index of the oldest sample, which the next one replaces, once ring is full
	sum     float64 // of the samples
	squares float64 // sum of their squares
}

// newWindow returns a window for limit samples.
func newWindow(limit int) window { return window{limit: limit} }

// add adds a sample, and drops the oldest one if the window is full. Each time next is back at 0,
// it computes both sums from all samples, so that rounding errors do not add up.
func (w *window) add(x float64) {
	if len(w.ring) < w.limit {
		w.ring = append(w.ring, x)
		w.sum, w.squares = w.sum+x, w.squares+x*x
		return
	}
	old := w.ring[w.next]
	w.ring[w.next] = x
	w.sum, w.squares = w.sum+x-old, w.squares+x*x-old*old
	if w.next++; w.next == w.limit {
		w.next, w.sum, w.squares = 0, 0, 0
		for _, x := range w.ring {
			w.sum, w.squares = w.sum+x, w.squares+x*x
		}
	}
}

// mean returns the mean, or 0 if there are no samples.
func (w *window) mean() float64 {
	if len(w.ring) == 0 {
		return 0
	}
	return w.sum / float64(len(w.ring))
}

// deviation returns the standard deviation, or 0 if there are no samples.
func (w *window) deviation() float64 {
	if len(w.ring) == 0 {
		return 0
	}
	mean := w.mean()
	return math.Sqrt(max(0, w.squares/float64(len(w.ring))-mean*mean))
}
