package due

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"vigil/broker/internal/store"
	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

func byTime(a, b Time) int { return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Seq, b.Seq)) }

func TestHeapSorts(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var h Heap
	var want []Time
	for range 2000 { // several blocks, with equal times and equal sequences
		next := Time{Seq: random.Uint64N(500), At: random.Int64N(500)}
		h.Add(next)
		want = append(want, next)
	}
	slices.SortFunc(want, byTime)
	for i, w := range want {
		got := h.Pop()
		if got != w {
			t.Fatalf("element %d is %v, want %v", i, got, w)
		}
	}
	if first := h.First(); h.Len() > 0 || first.At != math.MaxInt64 {
		t.Errorf("the empty heap begins with %v", first)
	}
}

// A table behaves like a map, also after the store was closed and opened again.
func TestTableIsStored(t *testing.T) {
	random, files, want := rand.New(rand.NewPCG(1, 2)), vfs.Memory(), make(map[uint64]int64)
	for restart := range 4 {
		s, err := store.Open(store.Config{FS: files})
		testenv.Must(t, err)
		if restart == 0 {
			s.Create("S", store.Limits{}, nil)
		}
		table := Load(s.Streams()["S"], "*times")
		for range 500 {
			first := Time{At: math.MaxInt64}
			for seq, at := range want {
				first = slices.MinFunc([]Time{first, {seq, at}}, byTime)
			}
			if table.Len() != len(want) || table.First() != first {
				t.Fatalf("restart %d: %d times from %v on, want %d from %v on", restart, table.Len(), table.First(), len(want), first)
			}
			seq := 1 + random.Uint64N(50)
			if random.IntN(3) == 0 {
				table.Remove(seq)
				delete(want, seq)
			} else {
				want[seq] = 1 + random.Int64N(100)
				table.Set(seq, want[seq])
			}
		}
		testenv.Must(t, s.Close())
	}
}
