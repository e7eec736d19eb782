package consumer

import (
	"time"

	"vigil/broker/internal/archive"
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/seqs"
)

// Export makes the entry of a consumer in an archive, in steps. The entry has the position and the
// unacked messages of the moment at which the backup began. Their deliveries and deadlines can be later ones.
type Export struct {
	consumer *State
	created  time.Time
	entry    *archive.ConsumerEntry // nil until Collect has begun
	// These are copies, because the consumer can change before it is encoded.
	config           api.ConsumerConfig
	delivered, floor sequencePair
	nextSeq          uint64
	lastSeq          uint64 // of the stream
	// These messages are not in the entry yet.
	unacked, exhausted seqs.Set
	selected           []uint64
}

// BeginExport begins the entry of the consumer in an archive. It encodes nothing, because one request calls it for all
// consumers.
func (c *State) BeginExport(created time.Time) Export {
	return Export{consumer: c, created: created, config: c.Config, delivered: c.delivered, floor: c.ackFloor(), nextSeq: c.nextSeq,
		lastSeq: c.env.Messages.NextSeq() - 1, unacked: c.unacked.seqs.Clone(), exhausted: c.exhausted.Clone(), selected: c.selected}
}

// entryWork is the work of newEntry, and encodeWork the work to add a message to the entry.
const entryWork, encodeWork = 80, 4

func (b *Export) newEntry() *archive.ConsumerEntry {
	state := &archive.ConsumerState{ // a new consumer can start after the end of the stream
		Delivered: archive.SequencePair{Consumer: b.delivered.consumer, Stream: min(b.delivered.stream, b.lastSeq)},
		AckFloor:  archive.SequencePair{Consumer: b.floor.consumer, Stream: min(b.floor.stream, b.lastSeq)},
	}
	return archive.NewConsumerEntry(&archive.Consumer{Name: b.consumer.Name, Config: api.Encode(&b.config), State: state,
		Extra: archive.Extra{Created: b.created, NextSeq: b.nextSeq}})
}

// Write does a step of adding the consumer to an archive. It returns true after the last one.
func (b *Export) Write(w *archive.Writer, budget store.Budget) (done bool) {
	collected := b.Collect(budget)
	if !collected {
		return false
	}
	for {
		work, done := w.Consumer(b.entry)
		b.consumer.env.Meter.Add(work)
		if done || budget.Spent() {
			return done
		}
	}
}

// Collect adds messages to the entry until the budget is spent. It returns true if the entry is complete.
func (b *Export) Collect(budget store.Budget) bool {
	meter := b.consumer.env.Meter
	if b.entry == nil {
		b.entry = b.newEntry()
		meter.Add(entryWork)
	}
	for first := true; b.unacked.Len()+b.exhausted.Len()+len(b.selected) > 0; first = false {
		if !first && budget.Spent() {
			return false
		}
		meter.Add(encodeWork)
		switch {
		case b.unacked.Len() > 0:
			b.addUnacked(b.unacked.Pop())
		case b.exhausted.Len() > 0:
			b.entry.AddRedelivered(b.exhausted.Pop(), uint64(max(b.consumer.Config.MaxDeliver, 1)))
		default:
			b.entry.AddSelected(b.selected[0])
			b.selected = b.selected[1:]
		}
	}
	return true
}

func (b *Export) addUnacked(seq uint64) {
	c, e := b.consumer, b.consumer.env
	if c.exhausted.Has(seq) { // it has reached max_deliver during the backup
		b.exhausted.Add(seq)
		return
	}
	d := c.unacked.bySeq.get(seq)
	if d == nil { // it was acked during the backup, but the archive has the message
		d = &delivery{deliveries: 1, queued: true}
	}
	number := max(d.consumerSeq, b.floor.consumer+1) // a reset during the backup lowers consumerSeq
	redeliverAt := d.redeliverAt
	if d.queued {
		redeliverAt = e.Clock.Now
	}
	waitsSince := clock.After(redeliverAt, time.Duration(e.Clock.Offset)) - int64(c.Config.AckWaitAfter(d.deliveries))
	b.entry.AddPending(seq, archive.Pending{Sequence: number, Timestamp: waitsSince})
	if d.deliveries > 1 {
		b.entry.AddRedelivered(seq, uint64(d.deliveries-1))
	} else if d.deliveries == 0 {
		b.entry.AddUnreceived(seq)
	}
}
