package sublist

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
)

type numberKey struct{}

func (numberKey) key(v [2]int) string { return strconv.Itoa(v[0]) }

// A keyedSet behaves like a map while it grows to a list, a table and a table with parts, and while it shrinks again.
func TestKeyedSet(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, keys := range []int{maxList, 100, 2 * maxSlots} {
		var set keyedSet[[2]int, numberKey]
		want := make(map[int][2]int)
		for _, putsOfTen := range []int{9, 5, 1} {
			for i := range 3 * keys {
				key := random.IntN(keys)
				if got := set.Get([]byte(strconv.Itoa(key))); got != want[key] || set.Len() != len(want) {
					t.Fatalf("key %d: %v of %d values, want %v of %d", key, got, set.Len(), want[key], len(want))
				}
				if random.IntN(10) < putsOfTen {
					want[key] = [2]int{key, i + 1}
					set.Put(want[key])
				} else {
					delete(want, key)
					set.Remove(strconv.Itoa(key))
				}
			}
			byKey := func(a, b [2]int) int { return a[0] - b[0] }
			if !slices.Equal(slices.SortedFunc(set.Values(), byKey), slices.SortedFunc(maps.Values(want), byKey)) {
				t.Fatalf("the values of %d keys differ", keys)
			}
		}
		if hasParts := set.table != nil && set.table.parts != nil; hasParts != (keys > maxSlots) {
			t.Errorf("%d keys: has parts: %v", keys, hasParts)
		}
		for key := range want {
			set.Remove(strconv.Itoa(key))
		}
		if set.list != nil || set.table != nil {
			t.Errorf("%d keys: the empty set has memory", keys)
		}
	}
}
