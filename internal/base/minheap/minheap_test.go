package minheap

import (
	"math/rand/v2"
	"slices"
	"testing"

	"vigil/internal/testenv"
)

type item struct{ value, index int }

func TestAgainstSortedList(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	h := Heap[*item]{Before: func(a, b *item) bool { return a.value < b.value }, Moved: func(x *item, i int) { x.index = i }}
	var all []*item
	for range 5000 {
		switch i := rng.IntN(len(all) + 1); {
		case i == len(all) || rng.IntN(5) < 2:
			all = append(all, &item{value: rng.IntN(100)})
			h.Push(all[len(all)-1])
		case rng.IntN(2) == 0:
			all[i].value = rng.IntN(100)
			h.Fix(all[i].index)
		default:
			removed := h.Remove(all[i].index)
			if removed != all[i] || removed.index != -1 {
				t.Fatalf("removed %v, want %v with the index -1", removed, all[i])
			}
			all = slices.Delete(all, i, i+1)
		}
		slices.SortFunc(all, func(a, b *item) int { return a.value - b.value })
		if h.Len() != len(all) || len(all) > 0 && h.At(0).value != all[0].value {
			t.Fatalf("the heap has %d of %d items, or the wrong one first", h.Len(), len(all))
		}
	}
}

func TestAllocatesNothing(t *testing.T) {
	testenv.NeedAll(t)
	h := Heap[item]{Before: func(a, b item) bool { return a.value < b.value }}
	h.Push(item{value: 1000})
	if n := testing.AllocsPerRun(100, func() { h.Push(item{value: 999}); h.Remove(0) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
