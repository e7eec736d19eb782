package jetstream

import (
	"time"

	"vigil/broker/internal/archive"
)

// consumerBackup makes the entry of a consumer in an archive, in steps. The entry has the position and the
// unacked messages of the moment at which the backup began. Their deliveries and deadlines can be later ones.
type consumerBackup struct {
	consumer *streamConsumer
	entry    *archive.ConsumerEntry
	floor    sequencePair
	// These messages are not in the entry yet.
	unacked, exhausted seqSet
	selected           []uint64
}

func (c *streamConsumer) newBackup() *consumerBackup {
	last, floor := c.stream.stored.State().Last, c.ackFloor()
	state := &archive.ConsumerState{ // a new consumer can start after the end of the stream
		Delivered: archive.SequencePair{Consumer: c.delivered.consumer, Stream: min(c.delivered.stream, last)},
		AckFloor:  archive.SequencePair{Consumer: floor.consumer, Stream: min(floor.stream, last)},
	}
	entry := archive.NewConsumerEntry(&archive.Consumer{Name: c.name, Config: encodeConfig(&c.config), State: state,
		Extra: archive.Extra{Created: c.created, NextSeq: c.nextSeq}})
	return &consumerBackup{c, entry, floor, c.unacked.seqs.clone(), c.exhausted.clone(), c.selected}
}

// collect adds messages to the entry, and subtracts their number from steps. It returns true if the entry is complete.
func (b *consumerBackup) collect(steps *int) bool {
	for ; b.unacked.len()+b.exhausted.len()+len(b.selected) > 0; *steps-- {
		switch {
		case *steps <= 0:
			return false
		case b.unacked.len() > 0:
			b.addUnacked(b.unacked.pop())
		case b.exhausted.len() > 0:
			b.entry.AddRedelivered(b.exhausted.pop(), uint64(max(b.consumer.config.MaxDeliver, 1)))
		default:
			b.entry.AddSelected(b.selected[0])
			b.selected = b.selected[1:]
		}
	}
	return true
}

func (b *consumerBackup) addUnacked(seq uint64) {
	c, e := b.consumer, b.consumer.stream.engine
	if c.exhausted.has(seq) { // it has reached max_deliver during the backup
		b.exhausted.add(seq)
		return
	}
	d := c.unacked.bySeq.get(seq)
	if d == nil { // it was acked during the backup, but the archive has the message
		d = &delivery{deliveries: 1, queued: true}
	}
	number := max(d.consumerSeq, b.floor.consumer+1) // a reset during the backup lowers consumerSeq
	due := d.redeliverAt
	if d.queued {
		due = e.now
	}
	waitsSince := after(due, time.Duration(e.clockOffset)) - int64(c.ackWait(d.deliveries))
	b.entry.AddPending(seq, archive.Pending{Sequence: number, Timestamp: waitsSince})
	if d.deliveries > 1 {
		b.entry.AddRedelivered(seq, uint64(d.deliveries-1))
	} else if d.deliveries == 0 {
		b.entry.AddUnreceived(seq)
	}
}
