package store

import (
	"fmt"
	"testing"

	"vigil/broker/internal/store/vfs"
)

// The meter counts the work of searches that read no chunk.
func TestSearchesAreMetered(t *testing.T) {
	const n = 2000
	st := streamInMemory(t, Limits{})
	for i := range n {
		st.Append(1, fmt.Appendf(nil, "a.%d.x", i), nil, nil)
	}
	st.Delete(2)
	for _, c := range []struct {
		name string
		run  func()
		want int
	}{
		{"PrepareExtent", func() { st.PrepareExtent(Filter{"*.*.b"}, st.budget(Millisecond)) }, n},
		{"PrepareCount", func() { st.PrepareCount(5, Filter{"*.*.c"}, st.budget(Millisecond)) }, n},
		{"PrepareLast", func() { st.PrepareLast(Filter{"*.*.d"}, st.budget(Millisecond)) }, n},
		{"LastMessages", func() { st.LastMessages(nil).Step(Budget{}) }, 2*n - 2},
		{"Extent", func() { st.Extent(Filter{"*.*.e"}) }, n},
		{"Count", func() { st.Count(n/2, nil) }, 500 / entriesPerWork},
		{"CountBack", func() { st.CountBack(nil, n, n/2, st.budget(Millisecond)) }, n / 2},
		{"Missing", func() { st.Missing(1, st.budget(n)) }, n / entriesPerWork},
		{"SubjectsFrom", func() {
			for range st.SubjectsFrom("a.", "") {
			}
		}, n},
	} {
		if steps := metered(st, c.run); steps < c.want {
			t.Errorf("%s: %d steps, want at least %d", c.name, steps, c.want)
		}
	}
}

// A step of a search ends in time even if each message needs a read from the file.
func TestStepsCountReads(t *testing.T) {
	const subjects, maxWork = 60, Millisecond + 4*readWork
	st := streamInMemory(t, Limits{})
	for range 2 {
		for i := range subjects {
			st.Append(1, fmt.Append(nil, "a.", i), nil, nil)
			st.Delete(st.Append(1, []byte("b"), nil, fullChunk))
		}
	}
	const second = 2*subjects + 1 // the sequence at which the second messages begin
	check := func(name string, step func() (ok bool)) {
		forgetCache(st)
		var ok bool
		if steps := metered(st, func() { ok = step() }); !ok || steps > maxWork {
			t.Errorf("%s: %d steps, the result is right: %v", name, steps, ok)
		}
	}
	check("narrow", func() bool {
		start, wanted := st.narrow(second-1, Filter{"a.*"})
		return start <= second && len(wanted) == subjects
	})
	check("CountBack", func() bool {
		next, remaining := st.CountBack(nil, st.last+1, 2*subjects, st.budget(Millisecond))
		return remaining < 2*subjects && next == 2*remaining+1
	})
	for seq := uint64(second); seq <= st.last; seq++ {
		st.Delete(seq) // the last message of its subject becomes unknown
	}
	check("Walk", func() bool {
		w, visited := NewSubjectWalk(nil), 0
		st.Walk(&w, st.budget(Millisecond), func(string, Subject) bool { visited++; return true })
		return visited > 0
	})
}

// A search that skips all chunks of many files ends its step when it has read too many indexes.
func TestStepsCountIndexes(t *testing.T) {
	const files, limit = 3 * cachedIndexes, 20
	st := mustOpen(t, Config{FS: vfs.Memory(), Volatile: true, SegmentSize: 100, ChunkSize: 100}).Create("A", Limits{}, nil)
	rare := Filter{"rare"}
	for range 2 {
		st.Append(1, []byte("rare"), nil, nil)
		st.Append(1, []byte("rare"), nil, nil)
		for len(st.segments)%files > 0 {
			st.Append(1, []byte("other"), nil, make([]byte, 100))
		}
		st.Append(1, []byte("other"), nil, make([]byte, 100))
	}
	const from = 4                           // the first message of the second file
	m, _, _ := st.Next(from, rare, Budget{}) // makes the summaries
	if _, found, next := st.Next(from, rare, st.budget(limit)); found || next <= from || next >= m.Seq {
		t.Errorf("Next: found is %v, continue at %d", found, next)
	}
	if next, remaining := st.CountBack(rare, m.Seq, 1, st.budget(limit)); remaining == 0 || next <= from || next >= m.Seq {
		t.Errorf("CountBack: %d remain, continue at %d", remaining, next)
	}
}
