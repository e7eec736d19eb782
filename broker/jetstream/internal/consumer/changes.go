package consumer

//vigil:pure

import (
	"encoding/binary"
	"slices"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/seqs"
)

// The store has the saved state of a consumer, and the changes since it was saved. The state is
// encoded as a series of changes, too. A change has its kind in one byte, and then numbers as
// varints. The comments list these numbers. consumerSeq is the number of a delivery: 1, 2, 3 and so on.
const (
	changeDelivered = 1 // sequence, consumerSeq, nextSeq
	changeFinished  = 2 // sequence
	changePosition  = 3 // nextSeq, consumerSeq and sequence of the last delivery
	changeSelected  = 4 // number of messages in selected, their sequences
	changeUnacked   = 5 // sequence, consumerSeq of the first delivery, number of deliveries
	changeExhausted = 6 // sequence

	// A changeDelayed must be stored after the changes of all other kinds. Older versions of Vigil do
	// not know this kind, and ignore all changes from the first unknown one on.
	changeDelayed = 7 // sequence, time of the redelivery in ns since 1970
)

// recordChange adds a change to c.changes, unless the consumer is only in memory.
func (c *State) recordChange(kind byte, numbers ...uint64) {
	if c.Config.MemoryStorage {
		return
	}
	c.changes = appendChange(c.changes, kind, numbers...)
}

// position has the values of a changePosition.
type position struct {
	nextSeq   uint64
	delivered sequencePair
}

func (c *State) currentPosition() position { return position{c.nextSeq, c.delivered} }

// recordPosition records the position, unless the recorded changes already lead to it. They do not after deliveries
// without acks, after a purge, and after the consumer has skipped messages that its filter does not select.
func (c *State) recordPosition() {
	if p := c.currentPosition(); p != c.recorded {
		c.recorded = p
		c.recordChange(changePosition, p.nextSeq, p.delivered.consumer, p.delivered.stream)
	}
}

// state returns the current state, as a series of changes. Applied to a new consumer, they result
// in this state.
func (c *State) state() []byte { return c.stateParts().Join() }

// stateParts is like state. No change is split between two parts.
func (c *State) stateParts() store.Parts {
	var unacked, delays []byte
	for seq := range c.unacked.seqs.All() {
		unacked, delays = c.unacked.bySeq.get(seq).appendState(seq, unacked, delays)
	}
	return c.stateWith()(store.Parts{unacked}, store.Parts{delays})
}

// freeze is like state, for a checkpoint. It leaves the long work to later steps, and to the
// checkpoint's goroutine.
func (c *State) freeze() store.Frozen {
	state := c.stateWith()
	if c.unacked.len() == 0 { // most of thousands of consumers
		return store.Frozen{State: func() store.Parts { return state(nil, nil) }}
	}
	unacked, steps, encodePart := c.unacked.snapshot()
	return store.Frozen{Steps: steps, EncodePart: encodePart, State: func() store.Parts { return state(unacked.changes, unacked.delays) }}
}

// stateWith returns a function that completes the current state with the results of appendState. Any
// goroutine may call that function, at any time.
func (c *State) stateWith() func(unacked, delays store.Parts) store.Parts {
	b := appendChange(nil, changePosition, c.nextSeq, c.delivered.consumer, c.delivered.stream)
	selected, encoded, exhausted := c.selected, c.encodedSelected, c.exhausted.Clone()
	if !encoded.isComplete(selected) { // its buffer may still change
		encoded = encodedSelection{}
	}
	return func(unacked, delays store.Parts) store.Parts {
		for meter := new(store.Meter); !encoded.step(selected, meter); { // this can be another goroutine
		}
		var changes store.Parts
		for seq := range exhausted.All() {
			tail := changes.Tail()
			*tail = appendChange(*tail, changeExhausted, seq)
		}
		return slices.Concat(store.Parts{b, encoded.change}, unacked, changes, delays)
	}
}

// appendState appends the changes that describe an unacked message. A changeDelayed goes to delays.
func (d *delivery) appendState(seq uint64, changes, delays []byte) (_, _ []byte) {
	if d.delayedUntil > 0 {
		delays = appendChange(delays, changeDelayed, seq, uint64(d.delayedUntil))
	}
	return appendChange(changes, changeUnacked, seq, d.consumerSeq, uint64(d.deliveries)), delays
}

// encodedSelection is the changeSelected for a list of sequences. Encoding a million of them needs several steps.
type encodedSelection struct {
	seqs   []uint64
	done   int    // number of the sequences in change
	change []byte // empty if there are no sequences
}

// seqsPerWork is the number of sequences that are encoded for one unit of work.
const seqsPerWork = 16

// step encodes the next sequences, and reports whether all are encoded. With another list, it begins again.
func (x *encodedSelection) step(seqs []uint64, meter *store.Meter) (done bool) {
	if !x.isFor(seqs) {
		*x = encodedSelection{seqs: seqs}
		if len(seqs) > 0 {
			longest := len(binary.AppendUvarint(nil, seqs[len(seqs)-1]))
			x.change = appendChange(make([]byte, 0, 1+binary.MaxVarintLen64+longest*len(seqs)), changeSelected, uint64(len(seqs)))
		}
	}
	for budget := meter.Step(); x.done < len(seqs) && !budget.Spent(); meter.Add(1) {
		for end := min(x.done+seqsPerWork, len(seqs)); x.done < end; x.done++ {
			x.change = binary.AppendUvarint(x.change, seqs[x.done])
		}
	}
	return x.done == len(seqs)
}

func (x *encodedSelection) isFor(seqs []uint64) bool {
	return len(seqs) == len(x.seqs) && (len(seqs) == 0 || &seqs[0] == &x.seqs[0])
}

func (x *encodedSelection) isComplete(seqs []uint64) bool {
	return x.isFor(seqs) && x.done == len(seqs)
}

func appendChange(b []byte, kind byte, numbers ...uint64) []byte {
	b = append(b, kind)
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// restore sets the state of a new consumer from the store. Clients may still work on the unacked
// messages, so ack_wait starts again for these, unless a client has delayed them with a nak.
// Messages that have reached no subscriber yet are delivered at once.
func (c *State) restore(state []byte, changes [][]byte) {
	c.applyChanges(state)
	for _, b := range changes {
		c.applyChanges(b)
	}
	c.recorded = c.currentPosition()
	for seq := range c.unacked.seqs.All() {
		c.scheduleRestored(seq)
	}
}

// scheduleRestored decides when a restored message is delivered again: at once if it has reached no subscriber,
// at the time that a client has chosen with a nak, or else after a whole ack_wait.
func (c *State) scheduleRestored(seq uint64) {
	switch d := c.unacked.get(seq); {
	case d.deliveries == 0:
		d.queued = true
		c.redeliveries = append(c.redeliveries, seq)
	case d.delayedUntil > 0:
		until := d.delayedUntil // on the wall clock
		c.setDeadline(seq, d, max(until-c.env.Clock.Offset, c.env.Clock.Now))
		d.delayedUntil = until // setDeadline has cleared it
	default:
		c.setDeadline(seq, d, c.env.Clock.In(c.Config.AckWaitAfter(d.deliveries)))
	}
}

func (c *State) applyChanges(changes []byte) {
	for b := seqs.VarintReader(changes); len(b) > 0; {
		kind := b[0]
		b = b[1:]
		switch kind {
		case changeDelivered:
			seq, number, next := b.Next(), b.Next(), b.Next()
			if c.unacked.get(seq) == nil {
				c.unacked.add(seq, delivery{consumerSeq: number})
			}
			d := c.unacked.get(seq)
			c.unacked.setDeliveries(d, d.deliveries+1)
			d.delayedUntil = 0
			c.delivered = sequencePair{number, max(c.delivered.stream, seq)}
			c.nextSeq = next
			c.deselect(seq)
		case changeFinished:
			seq := b.Next()
			c.unacked.remove(seq)
			c.exhausted.Remove(seq)
		case changePosition:
			c.nextSeq, c.delivered.consumer, c.delivered.stream = b.Next(), b.Next(), b.Next()
			c.deselect(c.delivered.stream)
		case changeSelected:
			c.selected = nil
			for range b.Next() {
				c.selected = append(c.selected, b.Next())
			}
		case changeUnacked:
			c.unacked.add(b.Next(), delivery{consumerSeq: b.Next(), deliveries: int(b.Next())})
		case changeExhausted:
			seq := b.Next()
			c.unacked.remove(seq)
			c.exhausted.Add(seq)
		case changeDelayed:
			seq, at := b.Next(), b.Next()
			if d := c.unacked.get(seq); d != nil {
				d.delayedUntil = int64(at)
			}
		default: // a kind from a later version of Vigil: its length is unknown
			return
		}
	}
}

// deselect removes the messages up to a delivered one from selected.
func (c *State) deselect(seq uint64) {
	i, _ := slices.BinarySearch(c.selected, seq+1)
	c.dropSelected(i)
}
