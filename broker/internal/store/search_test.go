package store

import (
	"fmt"
	"testing"

	"vigil/broker/internal/store/vfs"
)

// budget returns a budget for the work from now on.
func (st *Stream) budget(work int) Budget { return st.store.Meter().Budget(work) }

// work returns the work of a search, and the sequence that it has found.
func work(st *Stream, seq uint64, pattern string) (work int, found uint64) {
	var m Message
	work = metered(st, func() { m, _, _ = st.next(seq, Filter{pattern}, Budget{}) })
	return work, m.Seq
}

// maxShortSearch is the work of a search that reads a few chunks.
const maxShortSearch = 5 * readWork

// Only the first search for a rare subject reads the whole stream.
func TestSearchForRareSubjects(t *testing.T) {
	st := mustOpen(t, small(vfs.Memory())).Create("A", Limits{}, nil)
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
	st := mustOpen(t, small(vfs.Memory())).Create("A", Limits{PerSubject: 1}, nil)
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

// A reader that is up to date examines each new message that it does not select. The number of subjects adds no work.
func TestSearchAtTheEndUsesNoIndex(t *testing.T) {
	workWith := func(subjects int) int {
		st := streamInMemory(t, Limits{})
		for i := range subjects {
			st.Append(1, fmt.Appendf(nil, "key.%d.a", i), nil, nil)
		}
		st.Append(1, []byte("other"), nil, nil)
		steps, found := work(st, st.State().Last, "key.*.a")
		if found != 0 {
			t.Errorf("found the message %d", found)
		}
		return steps
	}
	if few, many := workWith(1), workWith(200); many > few {
		t.Errorf("the search takes %d steps with 200 subjects, and %d with one", many, few)
	}
}

// Expire returns soon, and asks to be called again.
func TestExpireInSteps(t *testing.T) {
	st := mustOpen(t, small(vfs.Memory())).Create("A", Limits{Age: 10}, nil)
	const stored, messages = 1e18, Millisecond
	for range messages {
		st.Append(stored, []byte("a"), nil, nil)
	}
	for _, want := range []uint64{2206, 412, 0} {
		next := st.Expire(stored+20, 20, st.budget(Millisecond))
		if left := st.State().Messages; left != want || (next == stored+20) != (left > 0) {
			t.Errorf("%d messages are left, want %d; the next call is due at %d", left, want, next)
		}
	}
}

// metered returns the work that the store's meter counts for f.
func metered(st *Stream, f func()) int {
	before := st.store.Meter().work
	f()
	return st.store.Meter().Since(before)
}

// streamInMemory returns a stream of a volatile store with the default sizes.
func streamInMemory(t *testing.T, limits Limits) *Stream {
	return mustOpen(t, Config{FS: vfs.Memory(), Volatile: true}).Create("A", limits, nil)
}

// fullChunk is a payload that ends its chunk.
var fullChunk = make([]byte, defaultChunkSize)

// forgetCache makes the store read each chunk again.
func forgetCache(st *Stream) { clear(st.store.cache.chunks) }

// The store reads no chunk whose messages are all deleted.
func TestEmptyChunksAreNotRead(t *testing.T) {
	const last = 100
	st := streamInMemory(t, Limits{})
	for range last {
		st.Append(1, []byte("a"), nil, fullChunk)
	}
	for seq := uint64(2); seq < last; seq++ {
		st.Delete(seq)
	}
	for _, c := range []struct {
		name       string
		run        func() uint64
		want       uint64
		wantChunks int
	}{
		{"Get", func() uint64 { m, _ := st.Get(2); return m.Seq }, 0, 0},
		{"Next", func() uint64 { m, _, _ := st.Next(2, nil, st.budget(Millisecond)); return m.Seq }, last, 1},
		{"CountBack", func() uint64 { seq, _ := st.CountBack(nil, last-1, 1, st.budget(Millisecond)); return seq }, 1, 1},
		{"Delete", func() uint64 { st.Delete(1); return st.State().First }, last, 2},
	} {
		forgetCache(st)
		var seq uint64
		if chunks := metered(st, func() { seq = c.run() }) / readWork; seq != c.want || chunks != c.wantChunks {
			t.Errorf("%s: sequence %d after reading %d chunks, want %d after %d", c.name, seq, chunks, c.want, c.wantChunks)
		}
	}
}
