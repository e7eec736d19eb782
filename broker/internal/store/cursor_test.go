package store

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"vigil/broker/internal/store/vfs"
)

// A cursor finds the same messages as a scan, while the stream changes between its steps.
func TestCursorInAChangingStream(t *testing.T) {
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 0))
		st := mustOpen(t, small(vfs.Memory())).Create("A", Limits{PerSubject: seed % 3}, nil)
		key := func() string { return fmt.Sprintf("k.%d.%d", r.IntN(20), r.IntN(5)) }
		f := Filter{"k.1.*", "k.1.1", "missing"}
		for range fewPatterns {
			f = append(f, key())
		}
		for range 300 {
			st.Append(1, []byte(key()), nil, nil)
		}
		var c Cursor
		var m Message
		var seq uint64
		for range 200 {
			want, exists, _ := st.Next(seq, f, Budget{})
			found, next := c.ReadNext(st, &m, seq, f, st.budget(1+r.IntN(20)))
			if found && m.Seq != want.Seq || !found && exists && next > want.Seq {
				t.Fatalf("seed %d: from %d: %v, next %d, want the message %d", seed, seq, found, next, want.Seq)
			}
			seq = next
			if r.IntN(40) == 0 {
				seq = r.Uint64N(st.last)
			}
			st.Append(1, []byte(key()), nil, nil)
			st.Delete(r.Uint64N(st.last))
		}
	}
}

func TestCursorReadsOnlyNamedKeys(t *testing.T) {
	st := streamInMemory(t, Limits{PerSubject: 1})
	var f Filter
	for i := range 10_000 {
		st.Append(1, fmt.Append(nil, "k.", i), nil, nil)
		if i%500 == 0 {
			f = append(f, fmt.Sprint("k.", i))
		}
	}
	var c Cursor
	messages := 0
	work := metered(st, func() {
		for found, seq := false, uint64(1); seq <= st.last; {
			found, seq = c.ReadNext(st, new(Message), seq, f, st.budget(SmallestBudget))
			if found {
				messages++
			}
		}
	})
	if messages != len(f) || work > 2*entryReadWork*len(f) {
		t.Errorf("%d of %d messages, with the work %d", messages, len(f), work)
	}
}
