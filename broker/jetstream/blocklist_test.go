package jetstream

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func elementsOf[T any](l *blockList[T]) (all []T) {
	for i := range l.len() {
		all = append(all, l.at(i))
	}
	return all
}

// A blockList behaves like a slice, and its snapshots like copies.
func TestBlockList(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 5))
	var l blockList[int]
	var want []int
	for round := range 40 {
		snapshot, copied := l.snapshot(), slices.Clone(want)
		for v := range 1000 {
			switch n := random.IntN(10); {
			case len(want) == 0, n < []int{8, 6, 1, 2}[round%4]:
				l.push(v)
				want = append(want, v)
			case n == 9:
				i := random.IntN(len(want))
				l.set(i, v)
				want[i] = v
			case random.IntN(2) == 0:
				l.dropFirst()
				want = want[1:]
			default:
				l.dropLast()
				want = want[:len(want)-1]
			}
		}
		if !slices.Equal(elementsOf(&l), want) || !slices.Equal(elementsOf(&snapshot), copied) {
			t.Fatalf("round %d: the list or its snapshot is wrong", round)
		}
	}
}
