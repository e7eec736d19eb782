package store

import (
	"math/rand/v2"
	"testing"

	"vigil/internal/testenv"
)

// Messages are deleted, and the store is opened again, while compactions are in progress.
func TestCompactionInSteps(t *testing.T) {
	t.Parallel()
	interrupted := 0
	for seed := range uint64(testenv.Pick(8, 40, 400)) {
		cfg := small(newDisk(rand.New(rand.NewPCG(seed, 4))))
		cfg.ChunkSize = 150
		cfg.Damaged = func(d Damage) { t.Error(d) }
		p := &player{t: t, rand: rand.New(rand.NewPCG(seed, 3)), model: make(model), store: mustOpen(t, cfg)}
		p.store.Create("A", Limits{}, nil)
		want := &modelStream{consumers: make(map[string]string)}
		p.model["A"] = want
		for range 600 {
			st := p.store.Streams()["A"]
			seq := st.first + uint64(p.rand.IntN(int(st.last+2-st.first)))
			switch n := p.rand.IntN(100); {
			case n < 35:
				for range 5 {
					m := modelMessage{subject: subjects[p.rand.IntN(len(subjects))], payload: "payload"}
					st.Append(0, []byte(m.subject), nil, []byte(m.payload))
					want.append(0, m)
				}
			case n < 95:
				f := Filter{[]string{"orders.>", "a", "*", "orders.*"}[p.rand.IntN(4)]}
				deleted, next := st.DeleteMatching(f, seq, st.last+1, 1+p.rand.IntN(100))
				if n := want.remove(func(m modelMessage) bool { return m.seq >= seq && m.seq < next && f.Matches([]byte(m.subject)) }); n != deleted {
					t.Errorf("%d messages were deleted, want %d", deleted, n)
				}
			case n < 97:
				seq = min(seq, st.first+20)
				st.DropBefore(seq)
				want.remove(func(m modelMessage) bool { return m.seq < seq })
			default:
				if err := p.store.Close(); err != nil {
					t.Fatal(err)
				}
				p.store = mustOpen(t, cfg)
			}
			mustCommit(t, p.store)
			if p.store.compaction != nil {
				interrupted++
			}
			p.compareReads(p.store.Streams()["A"], want)
			if text := p.model.differs(p.store); text != "" || t.Failed() {
				t.Fatalf("seed %d: %s", seed, text)
			}
		}
		for p.store.Urgent() {
			mustCommit(t, p.store)
		}
		for _, seg := range p.store.Streams()["A"].segments[1:] { // DropBefore does not compact the first one
			if seg.full && seg.liveSize < seg.size/2 {
				t.Errorf("seed %d: only %d of %d bytes of a segment are in use", seed, seg.liveSize, seg.size)
			}
		}
	}
	if interrupted < 50 {
		t.Errorf("a compaction was in progress after only %d commits", interrupted)
	}
}
