package consumer

import (
	"math/rand/v2"
	"testing"

	"vigil/broker/jetstream/internal/seqs"
)

func TestUnackedMessages(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	u, want := newUnackedMessages(), make(map[uint64]delivery)
	for round := range 60_000 {
		seq := 1 + rng.Uint64N(2*maxKeptBlocks*deliveryBlockLen)
		d, emptying := u.get(seq), round/5000%2 == 1
		switch model, ok := want[seq]; {
		case ok != (d != nil) || ok && *d != model:
			t.Fatalf("round %d: message %d is %v, want %v", round, seq, d, model)
		case emptying && len(want) > 0:
			seq, _ = u.first()
			u.remove(seq)
			delete(want, seq)
		case d == nil:
			want[seq] = *u.add(seq, delivery{consumerSeq: uint64(round), deliveries: rng.IntN(3)})
		case rng.IntN(4) > 0:
			u.setDeliveries(d, rng.IntN(4))
			want[seq] = *d
		default:
			u.remove(seq)
			delete(want, seq)
		}
		if round%100 > 0 {
			continue
		}
		first, redelivered := uint64(seqs.None), 0
		for seq, d := range want {
			first = min(first, seq)
			if d.deliveries > 1 {
				redelivered++
			}
		}
		if u.len() != len(want) || u.seqs.First() != first || u.redelivered != redelivered {
			t.Fatalf("round %d: %d messages from %d on, %d redelivered, want %d, %d and %d", round, u.len(), u.seqs.First(), u.redelivered, len(want), first, redelivered)
		}
		if len(want) == 0 && len(u.bySeq.blocks) > maxKeptBlocks {
			t.Fatalf("round %d: an empty table has %d blocks", round, len(u.bySeq.blocks))
		}
	}
}
