package consumer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// After a restart, a consumer continues at the same position, from a saved state with or without
// changes.
func TestConsumerRestored(t *testing.T) {
	r := newRig(t, `"ack_policy":"explicit","ack_wait":10000000000`, 4)
	r.fetch(3)
	before := r.state()
	r.answer(2, "")
	for name, restored := range map[string]*State{
		"state":             r.restarted(r.state()),
		"state and changes": r.restarted(before, []byte{changeFinished, 2}),
	} {
		if have, want := fmt.Sprint(restored.nextSeq, restored.delivered, restored.ackFloor(), restored.unacked.len()), fmt.Sprint(4, r.delivered, r.ackFloor(), 2); have != want {
			t.Errorf("from its %s: %s, want %s", name, have, want)
		}
		if at := restored.deadlines.First().At; at != r.env.Clock.In(10*time.Second) {
			t.Errorf("from its %s: message 1 is redelivered at %d", name, at)
		}
	}
}

// A message that reached no subscriber does not count as delivered. That is still so after a
// restart, and if the broker reports it more often than the message was delivered.
func TestRestoreUndelivered(t *testing.T) {
	r := newRig(t, `"ack_policy":"explicit","max_deliver":3,"backoff":[1000000000,2000000000]`, 1)
	before := r.state()
	r.fetch(1)
	for range 3 {
		r.HandleNoResponders(&AckSubject{streamSeq: 1})
	}
	for name, restored := range map[string]*State{
		"state":             r.restarted(r.state()),
		"state and changes": r.restarted(before, r.changes),
	} {
		if d := restored.unacked.get(1); d == nil || d.deliveries != 0 || !slices.Equal(restored.redeliveries, []uint64{1}) {
			t.Errorf("from its %s: message 1 is %+v, to redeliver: %v", name, d, restored.redeliveries)
		}
	}
	if sent := r.fetch(1); !strings.Contains(sent, "$JS.ACK.S.c.1.1.2.") {
		t.Errorf("the next pull request gets %q, want the first delivery of message 1", sent)
	}
}

// A message can be removed shortly before a restart, and the saved consumer still has it to redeliver.
func TestRedeliveryOfRemovedMessage(t *testing.T) {
	r := newRig(t, `"ack_policy":"explicit"`, 2)
	r.fetch(1)
	r.undelivered(1)
	r.env.Messages.Delete(1)
	r.State = r.restarted(r.state())
	sent := r.fetch(1)
	if n := r.unacked.len(); n != 1 || !strings.Contains(sent, "$JS.ACK.S.c.1.2.") {
		t.Errorf("%d messages are unacked after %q, want only message 2", n, sent)
	}
}

// The delay of a refused message continues after a restart. It ends with the next delivery.
func TestDelayAfterRestart(t *testing.T) {
	r := newRig(t, `"ack_policy":"explicit","ack_wait":1000000000`, 2)
	r.fetch(2)
	before := r.state()
	r.answer(1, `-NAK {"delay": 60000000000}`)
	afterDelay, afterAckWait := r.env.Clock.In(time.Minute), r.env.Clock.In(time.Second)
	for name, restored := range map[string]*State{
		"state":             r.restarted(r.state()),
		"state and changes": r.restarted(before, r.delays),
	} {
		if at := restored.unacked.get(1).redeliverAt; at != afterDelay {
			t.Errorf("from its %s: message 1 is delivered at %d, want %d", name, at, afterDelay)
		}
		if at := restored.unacked.get(2).redeliverAt; at != afterAckWait {
			t.Errorf("from its %s: message 2 is delivered at %d, want after ack_wait", name, at)
		}
	}
	again := r.restarted(r.state(), appendChange(nil, changeDelivered, 1, 3, 3))
	if at := again.unacked.get(1).redeliverAt; at != afterAckWait {
		t.Errorf("delivered again: message 1 is delivered at %d, want after ack_wait", at)
	}
}

// A checkpoint gets the state of one moment, although the consumer changes while it is encoded.
func TestFrozenConsumerWhileChanging(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 4))
	r := newRig(t, "", 0)
	c, next := r.State, uint64(1)
	change := func() {
		seq := next - random.Uint64N(min(next, 1500))
		switch d := c.unacked.get(seq); {
		case random.IntN(3) == 0:
			c.unacked.add(next, delivery{consumerSeq: next, deliveries: 1})
			next++
		case d != nil && random.IntN(4) == 0:
			c.unacked.setDeliveries(d, d.deliveries+1)
			d.delayedUntil = random.Int64N(3)
		default:
			c.unacked.remove(seq)
		}
	}
	describe := func(state []byte) (lines []string) {
		restored := New(r.env, r.Config)
		restored.applyChanges(state)
		for seq := range restored.unacked.seqs.All() {
			lines = append(lines, fmt.Sprint(seq, *restored.unacked.get(seq)))
		}
		slices.Sort(lines)
		return lines
	}
	for round := range 12 {
		for range 2000 {
			change()
		}
		want, frozen := c.state(), c.freeze()
		for range frozen.Steps {
			for range 200 {
				change()
			}
			if round == 9 {
				c.removeAllUnacked()
			}
			frozen.EncodePart()
		}
		change()
		if !slices.Equal(describe(frozen.State().Join()), describe(want)) {
			t.Errorf("round %d: the frozen state has changed", round)
		}
	}
}
