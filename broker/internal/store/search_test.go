package store

import (
	"fmt"
	"math"
	"testing"
)

// work returns the steps of a search, and the sequence that it has found.
func work(st *Stream, seq uint64, pattern string) (steps int, found uint64) {
	left := math.MaxInt
	m, _, _ := st.next(seq, Filter{pattern}, &left)
	return math.MaxInt - left, m.Seq
}

// maxShortSearch is the work of a search that reads a few chunks.
const maxShortSearch = 5 * readSteps

// Only the first search for a rare subject reads the whole stream.
func TestSearchForRareSubjects(t *testing.T) {
	st := mustOpen(t, small(Memory())).Create("A", Limits{}, nil)
	const rare, others = 10, 5000
	for round := range 3 {
		for i := range rare {
			st.Append(1, fmt.Appendf(nil, "rare.%d.x", i), nil, nil)
		}
		for i := 0; round < 2 && i < others; i++ {
			st.Append(1, fmt.Appendf(nil, "other.%d", i%50), nil, nil)
		}
	}
	for i := range rare {
		pattern := fmt.Sprintf([]string{"rare.%d.x", "rare.%d.*"}[i%2], i)
		steps, found := work(st, rare+1, pattern)
		if want := uint64(rare + others + i + 1); found != want || (i == 0) != (steps > maxShortSearch) {
			t.Errorf("%s: found %d in %d steps, want %d", pattern, found, steps, want)
		}
	}
}

// In a bucket, the index of subjects finds the keys of a wildcard.
func TestSearchInABucket(t *testing.T) {
	st := mustOpen(t, small(Memory())).Create("A", Limits{PerSubject: 1}, nil)
	const keys = 5000
	for i := range keys {
		st.Append(1, fmt.Appendf(nil, "key.%d.%d", i/10, i%10), nil, nil)
	}
	if steps, found := work(st, 0, "key.499.*"); found != 4991 || steps > maxShortSearch {
		t.Errorf("found %d in %d steps", found, steps)
	}
	if steps, found := work(st, 11, "key.0.*"); found != 0 || steps > maxShortSearch {
		t.Errorf("after the last key: found %d in %d steps", found, steps)
	}
}

// Expire returns soon, and asks to be called again.
func TestExpireInSteps(t *testing.T) {
	st := mustOpen(t, small(Memory())).Create("A", Limits{Age: 10}, nil)
	const stored = 1e18
	for range 2*expireStep + 1 {
		st.Append(stored, []byte("a"), nil, nil)
	}
	for _, want := range []uint64{expireStep + 1, 1, 0} {
		next := st.Expire(stored+20, 20)
		if left := st.State().Messages; left != want || (next == stored+20) != (left > 0) {
			t.Errorf("%d messages are left, want %d; the next call is due at %d", left, want, next)
		}
	}
}
