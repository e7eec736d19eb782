package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"vigil/broker/internal/store/vfs"
)

// A view has the messages of one moment, while the stream replaces, deletes, purges and compacts them.
// The files that it has kept are removed afterwards.
func TestViewWhileChanging(t *testing.T) {
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 1))
		cfg := small(vfs.Memory())
		cfg.Volatile, cfg.Background = seed%2 == 0, func(f func()) { f() }
		s := mustOpen(t, cfg)
		st := s.Create("A", Limits{PerSubject: seed % 3}, nil)
		change := func(n int) {
			for range n {
				st.Append(1, fmt.Append(nil, "s.", random.IntN(100)), nil, fmt.Append(nil, random.Int()))
				st.Delete(random.Uint64N(2 * st.last))
			}
			mustCommit(t, s)
		}
		change(300)
		var want, have []string
		for loc := range st.messagesFrom(0) {
			want = append(want, fmt.Sprint(loc.message()))
		}
		v, last := st.View(), st.last
		for seq := uint64(1); seq <= last; {
			if change(3); len(have) == 20 {
				st.DropBefore(st.last + 1)
			}
			m, found, next, err := v.Next(seq)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			if seq = next; found {
				have = append(have, fmt.Sprint(m))
			}
		}
		if !slices.Equal(have, want) {
			t.Errorf("seed %d: the view has %d messages, want %d equal ones", seed, len(have), len(want))
		}
		v.Close()
		s.wantsCheckpoint = true
		change(1)
		change(1)
		if files, _ := s.segmentFiles(st.id); slices.ContainsFunc(files, func(n uint32) bool { return n+1 < v.reader.nextFile }) {
			t.Errorf("seed %d: the files %v remain, but those below %d are unused", seed, files, v.reader.nextFile-1)
		}
	}
}
