package consumer

//vigil:pure

import (
	"math"
	"slices"

	"vigil/broker/internal/archive"
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/seqs"
)

// Import takes the state of a consumer from an archive, in steps. It leaves out what does not fit the stream: an
// older nats-server saves the consumers later than the messages.
type Import struct {
	consumer *State
	archived *archive.Consumer // each step removes the messages that it has loaded
	// unscheduled has the unacked messages that have no time for their redelivery yet.
	unscheduled seqs.Set
}

// BeginImport sets the position of a new consumer from an archive. The stream must have all its messages. The steps of the
// result add the unacked ones.
func (c *State) BeginImport(a *archive.Consumer) *Import {
	stream := c.env.Messages.State()
	c.delivered = sequencePair{a.State.Delivered.Consumer, max(min(a.State.Delivered.Stream, stream.Last), stream.First-1)}
	c.nextSeq = max(a.Extra.NextSeq, c.delivered.stream+1)
	c.env.Meter.Add(len(a.Extra.Selected)/16 + len(a.Extra.Unreceived))
	c.selected = slices.DeleteFunc(a.Extra.Selected, func(seq uint64) bool { return seq <= c.delivered.stream || seq >= min(c.nextSeq, stream.Last+1) })
	slices.Sort(a.Extra.Unreceived)
	return &Import{consumer: c, archived: a}
}

// Step loads some messages. It returns true after the last one.
func (x *Import) Step(budget store.Budget) (done bool) {
	c, state := x.consumer, x.archived.State
	mayContinue := func() bool {
		c.env.Meter.Add(loadWork)
		return !budget.Spent()
	}
	switch {
	case len(state.Pending) > 0:
		takeWhile(state.Pending, x.loadUnacked, mayContinue)
	case len(state.Redelivered) > 0:
		takeWhile(state.Redelivered, x.loadExhausted, mayContinue)
	default:
		for more := true; more && x.unscheduled.Len() > 0; more = mayContinue() {
			c.scheduleRestored(x.unscheduled.Pop())
		}
		return x.unscheduled.Len() == 0
	}
	return false
}

// loadWork is the work to load an unacked or exhausted message, or to set the time of its redelivery.
const loadWork = 16

// takeWhile removes elements from a map and calls f for each, until mayContinue returns false after one of them.
func takeWhile[V any](m map[uint64]V, f func(uint64, V), mayContinue func() bool) {
	for seq, v := range m {
		delete(m, seq)
		f(seq, v)
		if !mayContinue() {
			return
		}
	}
}

func (x *Import) fits(seq uint64) bool {
	c := x.consumer
	return seq >= c.env.Messages.State().First && seq <= c.delivered.stream
}

func (x *Import) loadUnacked(seq uint64, p archive.Pending) {
	c := x.consumer
	if !x.fits(seq) {
		return
	}
	d := delivery{consumerSeq: max(min(p.Sequence, c.delivered.consumer), 1)}
	if _, unreceived := slices.BinarySearch(x.archived.Extra.Unreceived, seq); !unreceived {
		d.deliveries = int(min(x.archived.State.Redelivered[seq], math.MaxInt32-1) + 1)
		d.delayedUntil = clock.After(max(p.Timestamp, 1), c.Config.AckWaitAfter(d.deliveries))
	}
	c.unacked.add(seq, d)
	x.unscheduled.Add(seq)
	c.changes, c.delays = d.appendState(seq, c.changes, c.delays)
	c.urgent = true
}

func (x *Import) loadExhausted(seq, _ uint64) {
	c := x.consumer
	if x.fits(seq) && !c.unacked.seqs.Has(seq) && c.keepsExhausted() && c.Config.MaxDeliver > 0 {
		c.exhausted.Add(seq)
		c.recordChange(changeExhausted, seq)
		c.urgent = true
	}
}
