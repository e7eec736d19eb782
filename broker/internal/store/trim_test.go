package store

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"vigil/broker/internal/store/vfs"
)

// A stream gets its first limit per subject in steps, while messages are added and removed.
func TestTrimWhileChanging(t *testing.T) {
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 3))
		st := mustOpen(t, small(vfs.Memory())).Create("A", Limits{}, nil)
		want := make(map[string][]uint64)
		add := func() {
			name := fmt.Sprint("s.", random.IntN(20))
			want[name] = append(want[name], st.Append(1, []byte(name), nil, nil))
		}
		trimming := true
		st.OnRemoved(func(seq uint64, name []byte) {
			seqs := want[string(name)]
			if trimming && (seq != seqs[0] || uint64(len(seqs)) <= 1+seed%5) {
				t.Fatalf("seed %d: %d was removed from %v", seed, seq, seqs)
			}
			if want[string(name)] = slices.DeleteFunc(seqs, func(s uint64) bool { return s == seq }); len(seqs) == 1 {
				delete(want, string(name))
			}
		})
		for range 80 {
			add()
		}
		limits := Limits{PerSubject: 1 + seed%5}
		for step := st.Trimmer(limits); !step(st.budget(3)); {
			add()
			trimming = false
			st.Delete(st.last - random.Uint64N(6))
			st.Delete(random.Uint64N(3 * st.last))
			trimming = true
		}
		st.Configure(limits, nil)
		have := make(map[string][]uint64)
		for info := range st.subjects.all() {
			have[info.name] = append(slices.Clone(st.olderSeqs.Get(info.name)), st.lastOf(info))
			if int(info.count) != len(have[info.name]) || info.count > limits.PerSubject {
				t.Errorf("seed %d: %s has %d messages, and the sequences %v", seed, info.name, info.count, have[info.name])
			}
		}
		if !maps.EqualFunc(have, want, slices.Equal) {
			t.Errorf("seed %d: %v, want %v", seed, have, want)
		}
	}
}
