package jetstream

import (
	"math/rand/v2"
	"testing"
)

func TestUnackedMessages(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	u := unackedMessages{bySeq: make(map[uint64]*delivery)}
	for round := range 20_000 {
		seq := uint64(round/2 + rng.IntN(50) + 1)
		switch d := u.get(seq); {
		case d == nil:
			u.add(seq, &delivery{deliveries: rng.IntN(3)})
		case rng.IntN(2) == 0:
			u.setDeliveries(d, rng.IntN(4))
		default:
			u.remove(seq)
		}
		for seq := range u.bySeq { // old ones go
			if seq+200 < uint64(round/2) {
				u.remove(seq)
			}
		}
		first, redelivered := ^uint64(0), 0
		for seq, d := range u.bySeq {
			first = min(first, seq)
			if d.deliveries > 1 {
				redelivered++
			}
		}
		if len(u.bySeq) == 0 {
			continue
		}
		if got, d := u.first(); got != first || d != u.get(first) || u.redelivered != redelivered {
			t.Fatalf("round %d: first %d, %d redelivered, want %d and %d", round, got, u.redelivered, first, redelivered)
		}
		if u.seqs.len() != len(u.bySeq) {
			t.Fatalf("round %d: %d sequences for %d messages", round, u.seqs.len(), len(u.bySeq))
		}
	}
}
