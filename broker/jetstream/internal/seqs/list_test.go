package seqs

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func elementsOf[T any](l *List[T]) (all []T) {
	for i := range l.Len() {
		all = append(all, l.At(i))
	}
	return all
}

// A List behaves like a slice, and its snapshots like copies.
func TestBlockList(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 5))
	var l List[int]
	var want []int
	for round := range 40 {
		snapshot, copied := l.Snapshot(), slices.Clone(want)
		for v := range 1000 {
			switch n := random.IntN(10); {
			case len(want) == 0, n < []int{8, 6, 1, 2}[round%4]:
				l.Push(v)
				want = append(want, v)
			case n == 9:
				i := random.IntN(len(want))
				l.Set(i, v)
				want[i] = v
			case random.IntN(2) == 0:
				l.DropFirst()
				want = want[1:]
			default:
				l.DropLast()
				want = want[:len(want)-1]
			}
		}
		if !slices.Equal(elementsOf(&l), want) || !slices.Equal(elementsOf(&snapshot), copied) {
			t.Fatalf("round %d: the list or its snapshot is wrong", round)
		}
	}
}
