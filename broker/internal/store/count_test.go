package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

// The remembered numbers stay correct while messages are added and removed.
func TestCountWhileChanging(t *testing.T) {
	for seed := range uint64(testenv.Pick(1, 12, 300)) {
		p := &player{t: t, rand: rand.New(rand.NewPCG(seed, 2)), model: make(model)}
		p.store = mustOpen(t, small(vfs.Memory()))
		for range 2000 {
			p.step()
			st, want := p.stream()
			p.compareReads(st, want)
			if have := allMissing(st, 1+p.rand.IntN(300)); !slices.Equal(have, want.missing(st.State())) {
				t.Errorf("missing are %v, want %v", have, want.missing(st.State()))
			}
			if st.PrepareCount(uint64(p.rand.IntN(int(want.last)+1)), Filter{"orders.*"}, st.budget(p.rand.IntN(3))) && p.rand.IntN(3) == 0 {
				p.compareReads(st, want)
			}
			if p.rand.IntN(50) == 0 {
				mustCommit(t, p.store)
			}
			if seg := st.segments; len(seg) > 0 && p.rand.IntN(3) == 0 { // the cache drops indexes in a large store
				if s := seg[p.rand.IntN(len(seg))]; s.full {
					s.index = nil
				}
			}
		}
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

// missing returns the sequences without a message.
func (st *modelStream) missing(state State) (list []uint64) {
	for seq := state.First; seq <= state.Last; seq++ {
		if !slices.ContainsFunc(st.messages, func(m modelMessage) bool { return m.seq == seq }) {
			list = append(list, seq)
		}
	}
	return list
}

// A large count can be made in steps. After that, it reads almost nothing.
func TestPrepareCount(t *testing.T) {
	s := mustOpen(t, small(vfs.Memory()))
	st := s.Create("A", Limits{}, nil)
	const messages = 5000
	for i := range messages {
		st.Append(1, []byte([]string{"a", "b"}[i%2]), nil, []byte("payload"))
	}
	steps := 1
	for ; !st.PrepareCount(messages/2, Filter{"a"}, st.budget(10)); steps++ {
	}
	if steps < 10 {
		t.Errorf("%d steps are enough", steps)
	}
	if !st.CountsQuickly(messages/2, Filter{"a"}) || !st.CountsQuickly(messages/2+100, Filter{"a"}) {
		t.Error("the messages must be read again")
	}
	if n := st.Count(messages/2, Filter{"a"}); n != messages/4 {
		t.Errorf("%d messages, want %d", n, messages/4)
	}
	if !st.CountsQuickly(messages/2, nil) {
		t.Error("messages must be read, although all of them match")
	}
}

// More counts in steps than the stream remembers filters all come to an end.
func TestManyCountsAtOnce(t *testing.T) {
	st := mustOpen(t, small(vfs.Memory())).Create("A", Limits{}, nil)
	var filters []Filter
	for i := range 3 * maxCountedFilters {
		filters = append(filters, Filter{fmt.Sprint("s.", i)})
	}
	for i := range 2000 {
		st.Append(1, []byte(filters[i%len(filters)][0]), nil, nil)
	}
	for round := 0; len(filters) > 0; round++ {
		if round == 100 {
			t.Fatalf("%d counts do not end", len(filters))
		}
		filters = slices.DeleteFunc(filters, func(f Filter) bool {
			ready := st.PrepareCount(1000, f, st.budget(8))
			if ready && round == 0 {
				t.Errorf("%v was counted at once", f)
			}
			return ready
		})
	}
}

func allMissing(st *Stream, steps int) (all []uint64) {
	for seq := st.first; seq <= st.last; {
		var list []uint64
		list, seq = st.Missing(seq, st.budget(steps))
		all = append(all, list...)
	}
	return all
}

// A consumer that resumes in the middle needs only the chunks with its subject, once another count has read the others.
func TestCountSkipsChunksOfOtherSubjects(t *testing.T) {
	const subjects = "abcdefghijklmnopqrst"
	st := streamInMemory(t, Limits{})
	for i := range 4 * len(subjects) {
		st.Append(1, []byte{subjects[i%len(subjects)]}, nil, fullChunk)
	}
	const middle = uint64(2*len(subjects) + 1)
	st.Count(middle, Filter{"c"})
	forgetCache(st)
	var n uint64
	work := metered(st, func() { n = st.Count(middle, Filter{"b"}) })
	if chunks := work / readWork; n != 2 || chunks > 5 {
		t.Errorf("counted %d messages in %d chunks, want 2 in at most 5", n, chunks)
	}
}
