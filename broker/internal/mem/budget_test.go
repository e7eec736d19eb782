package mem

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
)

// chooseEvicted returns the clients that are evicted if they share no memory.
func chooseEvicted(list []clientMemory, excess int64) (chosen []clientMemory) {
	evictInOrder(list, excess, func(m clientMemory) int64 {
		chosen = append(chosen, m)
		return m.bytes
	})
	return chosen
}

// Clients are closed in the right order, and only as many as necessary.
func TestGreediest(t *testing.T) {
	list := func() []clientMemory {
		return []clientMemory{
			{id: 1, bytes: 100},
			{id: 2, bytes: 300},
			{id: 3, bytes: 1600, active: true}, // counts as 200
			{id: 4, bytes: 300},
			{id: 5, bytes: 200},
			{id: 6, bytes: 10},
		}
	}
	for excess, want := range map[int64][]uint64{
		0:         nil,
		-5:        nil,
		1:         {4}, // of equal clients, the younger one
		300:       {4},
		301:       {4, 2},
		601:       {4, 2, 3}, // at the same weight, the one that holds more
		2201:      {4, 2, 3, 5},
		1_000_000: {4, 2, 3, 5, 1, 6},
	} {
		var got []uint64
		for _, h := range chooseEvicted(list(), excess) {
			got = append(got, h.id)
		}
		if !slices.Equal(got, want) {
			t.Errorf("excess %d: %v go, want %v", excess, got, want)
		}
	}
}

// The result equals that of a plain sort, whatever the order of the list.
func TestGreediestIsDeterministic(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		var list []clientMemory
		for id := range uint64(50) {
			list = append(list, clientMemory{id: id, bytes: 1 + r.Int64N(20), active: r.IntN(2) == 0})
		}
		excess := r.Int64N(400)
		sorted := slices.Clone(list)
		slices.SortFunc(sorted, func(a, b clientMemory) int {
			return cmp.Or(cmp.Compare(b.weight(), a.weight()), cmp.Compare(b.bytes, a.bytes), cmp.Compare(b.id, a.id))
		})
		var want []clientMemory
		for freed := int64(0); freed < excess; {
			want = append(want, sorted[len(want)])
			freed += want[len(want)-1].bytes
		}
		r.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		if got := chooseEvicted(list, excess); !slices.Equal(got, want) {
			t.Fatalf("seed %d: %v go, want %v", seed, got, want)
		}
	}
}
