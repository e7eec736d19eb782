package fifo

import (
	"slices"
	"testing"
)

func TestDropKeepsOnlyTheRest(t *testing.T) {
	var all []int
	for len(all) < 3*shortRest {
		all = append(all, len(all)+1)
		for n := range len(all) + 1 {
			memory := slices.Clone(all)
			rest := Drop(memory, n)
			if !slices.Equal(rest, all[n:]) {
				t.Fatalf("without %d of %d: %v", n, len(all), rest)
			}
			clear(rest)
			if slices.Max(memory) != 0 {
				t.Fatalf("without %d of %d, the memory still has %v", n, len(all), memory)
			}
		}
	}
}

func TestShortQueueAllocatesNothing(t *testing.T) {
	var s []int
	allocations := testing.AllocsPerRun(100, func() { s = Drop(append(s, 1), 1) })
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}
