package seqs

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSeqSetIsLikeAMap(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for _, spread := range []uint64{1, 7, 64, 1 << 40} {
		var set, old Set
		var wantOld []uint64
		want := make(map[uint64]bool)
		for round := range 120 {
			grows := round/20%2 == 0
			for range 100 {
				switch seq := random.Uint64N(8*maxBlockWords) * spread; {
				case set.Has(seq) != want[seq]:
					t.Fatalf("spread %d, round %d: has(%d) is %v", spread, round, seq, set.Has(seq))
				case random.IntN(10) < 8 && grows:
					set.Add(seq)
					want[seq] = true
				case random.IntN(10) < 7:
					delete(want, set.Pop())
				default:
					set.Remove(seq)
					delete(want, seq)
				}
			}
			sorted := slices.Sorted(maps.Keys(want))
			if got := slices.Collect(set.All()); !slices.Equal(got, sorted) || set.Len() != len(want) || set.First() != append(got, None)[0] {
				t.Fatalf("spread %d, round %d: %d sequences from %d on: %v, want %v", spread, round, set.Len(), set.First(), got, sorted)
			}
			if got := slices.Collect(old.All()); !slices.Equal(got, wantOld) {
				t.Fatalf("spread %d, round %d: the copy has changed from %v to %v", spread, round, wantOld, got)
			}
			old, wantOld = set.Clone(), sorted
		}
	}
}

func TestThinnedSetFreesItsWords(t *testing.T) {
	const words = 100 * maxBlockWords
	var s Set
	for i := range uint64(words) {
		s.Add(64 * i)
	}
	for i := range uint64(words) {
		if i%100 > 0 {
			s.Remove(64 * i)
		}
	}
	for _, block := range s.blocks {
		if cap(block) > maxBlockWords/4 {
			t.Fatalf("%d words keep space for %d", len(block), cap(block))
		}
	}
}
