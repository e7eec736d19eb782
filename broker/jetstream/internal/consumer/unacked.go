package consumer

import (
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/seqs"
)

// unackedMessages has the delivered messages without an ack. It also keeps their first sequence and
// the number of redelivered messages, because CONSUMER.INFO needs both. So a request does not have
// to read all messages.
type unackedMessages struct {
	// bySeq has the messages. A caller that changes one must get it from the method get.
	bySeq *deliveryTable
	// redelivered is the number of messages that were delivered more than once.
	redelivered int
	// seqs has the keys of bySeq.
	seqs seqs.Set
	// saving is the snapshot that is being encoded, or nil. generation counts the snapshots.
	saving     *unackedSnapshot
	generation uint32
}

func newUnackedMessages() unackedMessages { return unackedMessages{bySeq: new(deliveryTable)} }

func (u *unackedMessages) len() int { return u.seqs.Len() }

func (u *unackedMessages) get(seq uint64) *delivery {
	d := u.bySeq.get(seq)
	if u.saving != nil {
		u.saving.encode(seq, d)
	}
	return d
}

func (u *unackedMessages) add(seq uint64, d delivery) *delivery {
	u.remove(seq)
	d.generation = u.generation
	if d.deliveries > 1 {
		u.redelivered++
	}
	u.seqs.Add(seq)
	return u.bySeq.add(seq, d)
}

func (u *unackedMessages) remove(seq uint64) {
	d := u.get(seq)
	if d == nil {
		return
	}
	if d.deliveries > 1 {
		u.redelivered--
	}
	u.bySeq.remove(seq)
	u.seqs.Remove(seq)
}

// clear removes all messages. It leaves the old table to the snapshot that may need it.
func (u *unackedMessages) clear() { *u = newUnackedMessages() }

// setDeliveries sets the number of deliveries of a message.
func (u *unackedMessages) setDeliveries(d *delivery, n int) {
	if d.deliveries > 1 {
		u.redelivered--
	}
	d.deliveries = n
	if n > 1 {
		u.redelivered++
	}
}

// first returns the message with the lowest sequence. There must be at least one message.
func (u *unackedMessages) first() (seq uint64, d *delivery) {
	seq = u.seqs.First()
	return seq, u.bySeq.get(seq)
}

// unackedSnapshot has the unacked messages of one moment, for a checkpoint. They are encoded in steps.
// If the consumer needs a message earlier, it encodes that message first.
type unackedSnapshot struct {
	bySeq      *deliveryTable // shared with the consumer
	unencoded  seqs.Set
	generation uint32
	// changes has the changes of kind changeUnacked, delays those of kind changeDelayed.
	changes, delays store.Parts
}

// snapshot starts a snapshot. The previous one must be complete. The caller must call encodePart
// steps times.
func (u *unackedMessages) snapshot() (s *unackedSnapshot, steps int, encodePart func()) {
	u.generation++
	s = &unackedSnapshot{bySeq: u.bySeq, unencoded: u.seqs.Clone(), generation: u.generation}
	u.saving = s
	encodePart = func() {
		for range min(store.PartSize, s.unencoded.Len()) {
			seq := s.unencoded.Pop()
			s.encode(seq, s.bySeq.get(seq))
		}
		if s.unencoded.Len() == 0 && u.saving == s {
			u.saving = nil
		}
	}
	return s, (s.unencoded.Len() + store.PartSize - 1) / store.PartSize, encodePart
}

// encode adds a message, unless it is nil, was added before, or is newer than the snapshot.
func (s *unackedSnapshot) encode(seq uint64, d *delivery) {
	if d != nil && d.generation != s.generation {
		d.generation = s.generation
		changes, delays := s.changes.Tail(), s.delays.Tail()
		*changes, *delays = d.appendState(seq, *changes, *delays)
	}
}
