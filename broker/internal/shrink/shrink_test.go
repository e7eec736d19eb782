package shrink

import (
	"math/rand/v2"
	"testing"
)

func TestMapAgainstAPlainMap(t *testing.T) {
	const keys = 8 * Spare
	rng := rand.New(rand.NewPCG(1, 2))
	var m Map[int, int]
	want := make(map[int]int)
	for _, setPercent := range []int{95, 20, 95, 1} {
		for value := range 5 * keys {
			key, before := rng.IntN(keys), len(m.entries)
			if rng.IntN(100) < setPercent {
				m.Set(key, value)
				want[key] = value
			} else {
				m.Delete(key)
				delete(want, key)
			}
			if moved := len(m.entries) - before; moved > movesPerDelete {
				t.Fatalf("one call has moved %d entries", moved)
			}
			key = rng.IntN(keys)
			got, ok := m.Lookup(key)
			if wanted, has := want[key]; got != wanted || ok != has || m.Len() != len(want) {
				t.Fatalf("key %d of %d: %d, %t; want %d, %t of %d", key, m.Len(), got, ok, wanted, has, len(want))
			}
		}
	}
	if m.old != nil || IsSparse(m.Len(), m.peak) {
		t.Errorf("%d entries keep %d places, and %d are not moved", m.Len(), m.peak, len(m.old))
	}
}

func TestDropFirstFreesTheArray(t *testing.T) {
	for _, capacity := range []int{5000, 8000, 8192} {
		s, array := make([]int, 5000, capacity), capacity
		for len(s) > 1 {
			second := &s[1]
			s = DropFirst(s, 1)
			if &s[0] != second {
				array = cap(s)
			}
			if array > max(8*len(s), 2*shortSlice) {
				t.Fatalf("%d elements keep an array of %d", len(s), array)
			}
		}
	}
}

func TestQueueOfConstantLengthCopiesLittle(t *testing.T) {
	const rounds = 3000
	for length := 1; length < 600; length++ {
		s, copied := make([]int, length), 0
		for range rounds {
			s = append(s, 0)
			second := &s[1]
			s = DropFirst(s, 1)
			if &s[0] != second {
				copied += length
			}
		}
		if copied > 4*rounds {
			t.Fatalf("length %d: %d copied elements in %d rounds", length, copied, rounds)
		}
	}
}
