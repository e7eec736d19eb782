package jetstream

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
		var set, old seqSet
		var wantOld []uint64
		want := make(map[uint64]bool)
		for round := range 120 {
			grows := round/20%2 == 0
			for range 100 {
				switch seq := random.Uint64N(8*maxBlockWords) * spread; {
				case set.has(seq) != want[seq]:
					t.Fatalf("spread %d, round %d: has(%d) is %v", spread, round, seq, set.has(seq))
				case random.IntN(10) < 8 && grows:
					set.add(seq)
					want[seq] = true
				case random.IntN(10) < 7:
					delete(want, set.pop())
				default:
					set.remove(seq)
					delete(want, seq)
				}
			}
			sorted := slices.Sorted(maps.Keys(want))
			if got := slices.Collect(set.all()); !slices.Equal(got, sorted) || set.len() != len(want) || set.first() != append(got, noSeq)[0] {
				t.Fatalf("spread %d, round %d: %d sequences from %d on: %v, want %v", spread, round, set.len(), set.first(), got, sorted)
			}
			if got := slices.Collect(old.all()); !slices.Equal(got, wantOld) {
				t.Fatalf("spread %d, round %d: the copy has changed from %v to %v", spread, round, wantOld, got)
			}
			old, wantOld = set.clone(), sorted
		}
	}
}
