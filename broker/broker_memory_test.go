package broker

import (
	"math"
	"runtime"
	"slices"
	"testing"
)

func TestMemoryCeiling(t *testing.T) {
	const mb = 1 << 20
	for name, c := range map[string]struct{ budget, machine, want int64 }{
		"default budget": {50 * mb, 200 * mb, 160 * mb},
		"smaller budget": {10 * mb, 200 * mb, 160 * mb},
		"tiny container": {8 * mb, 32 * mb, 16 * mb},
		"larger budget":  {50*mb + 1, 200 * mb, math.MaxInt64},
		"no budget":      {-1, 200 * mb, math.MaxInt64},
	} {
		if runtime.GOOS != "linux" {
			c.want = math.MaxInt64
		}
		if got := memoryCeiling(c.budget, c.machine); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestMemoryReturn(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		name string
		held []int64 // at each check
		due  []int   // the checks at which memory is returned
	}{
		{"nothing in use", []int64{0, 0, 0}, nil},
		{"grows and stays", []int64{0, 100 * mb, 200 * mb, 200 * mb}, nil},
		{"falls at once: one return", []int64{200 * mb, 0, 0, 0}, []int{2}},
		{"falls in steps: one return after the last", []int64{200 * mb, 90 * mb, 50 * mb, 10 * mb, 10 * mb, 10 * mb}, []int{4}},
		{"falls, then grows a little", []int64{200 * mb, 90 * mb, 91 * mb, 91 * mb}, []int{2}},
		{"exactly half is not enough", []int64{200 * mb, 100 * mb, 100 * mb}, nil},
		{"more than half is enough", []int64{200 * mb, 100*mb - 1, 100*mb - 1}, []int{2}},
		{"exactly 32 MiB is not enough", []int64{32 * mb, 0, 0}, nil},
		{"more than 32 MiB is enough", []int64{32*mb + 1, 0, 0}, []int{2}},
		{"pauses before a small rest", []int64{90 * mb, 30 * mb, 30 * mb, 0, 0, 30 * mb, 0, 0}, []int{2, 4}},
		{"falls twice", []int64{100 * mb, 0, 0, 100 * mb, 0, 0}, []int{2, 5}},
		{"grows again between two falls", []int64{100 * mb, 40 * mb, 40 * mb, 90 * mb, 40 * mb, 40 * mb}, []int{2, 5}},
		{"returned memory does not count again", []int64{200 * mb, 60 * mb, 60 * mb, 31 * mb, 31 * mb}, []int{2}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var r memoryReturn
			for i, held := range c.held {
				if got, want := r.due(held, held), slices.Contains(c.due, i); got != want {
					t.Errorf("check %d at %d MiB: %v, want %v", i, held/mb, got, want)
				}
			}
		})
	}
	// A peak between two checks counts once.
	var r memoryReturn
	for i, peak := range []int64{0, 200 * mb, 0, 33 * mb, 0} {
		if got, want := r.due(0, peak), peak > 0; got != want {
			t.Errorf("check %d, %d MiB in between: %v, want %v", i, peak/mb, got, want)
		}
	}
}
