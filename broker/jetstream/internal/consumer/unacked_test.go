package consumer

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"vigil/broker/internal/shrink"
	"vigil/broker/jetstream/internal/seqs"
)

func TestUnackedMessages(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	u, want := newUnackedMessages(), make(map[uint64]delivery)
	for round := range 60_000 {
		seq := 1 + rng.Uint64N(2*shrink.Spare)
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
		if shrink.IsSparse(len(want), len(u.bySeq.blocks)*deliveryBlockLen) {
			t.Fatalf("round %d: %d messages have %d blocks", round, len(want), len(u.bySeq.blocks))
		}
	}
}

// Acks and progress reports leave few deadlines, and the unacked messages keep theirs.
func TestInvalidDeadlinesAreRemoved(t *testing.T) {
	const messages = 10_000
	r := newRig(t, `"ack_policy":"explicit"`, messages)
	check := func(after string) {
		if n := r.deadlines.Len(); n > 2*shrink.Spare {
			t.Errorf("after the %s, %d messages have %d deadlines", after, r.unacked.len(), n)
		}
	}
	r.fetch(messages)
	for seq := uint64(1); seq <= messages; seq++ {
		if seq%4000 != 1 {
			r.answer(seq, "+ACK")
		}
	}
	check("acks")
	for range messages {
		r.env.Clock.Now++
		r.answer(1, "+WPI")
	}
	check("progress reports")
	r.env.Clock.Now += int64(time.Hour)
	for done := false; !done; {
		done = r.requeueExpired()
	}
	if want := []uint64{4001, 8001, 1}; !slices.Equal(r.redeliveries, want) {
		t.Errorf("%v are delivered again, want %v", r.redeliveries, want)
	}
}
