package jetstream

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"vigil/broker/internal/archive"
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/seqs"
)

// checkArchived returns the configuration of a consumer in a backup, and counts its memory. It returns an
// error if the stream cannot have the consumer.
func (d *draft) checkArchived(a *archive.Consumer) (config api.ConsumerConfig, err error) {
	s, limits := d.stream, &d.stream.engine.limits
	if err := (&api.Request{Payload: a.Config}).Parse(&config); err != nil {
		return config, err
	}
	if err := d.memory.take(configMemory(&config) + int64(len(a.Config))); err != nil { // the checks need memory for the filters, too
		return config, err
	}
	config.Name = cmp.Or(config.Name, a.Name)
	config.Replicas = min(config.Replicas, 1) // the client can change that only for the stream
	config = config.WithDefaults(s.config.ConsumerLimits, limits)
	config.ApplyLimits(limits)
	if err := cmp.Or(config.Check(&s.config, limits, s.meter), s.checkNewConsumer(&config, nil)); err != nil {
		return config, err
	}
	switch state := a.State; {
	case s.consumers.byName[config.Name] != nil:
		return config, errors.New("the backup has it twice")
	case max(state.Delivered.Consumer, state.Delivered.Stream, a.Extra.NextSeq) > archive.MaxSeq:
		return config, errors.New("a sequence is too high")
	}
	return config, nil
}

// draftConsumer is a consumer of a draft. It takes its state from the archive in steps, after the draft has all its
// messages. It leaves out what does not fit the stream: an older nats-server saves the consumers later than the messages.
type draftConsumer struct {
	*streamConsumer
	archived *archive.Consumer // each step removes the messages that it has loaded
	begun    bool
	// unscheduled has the unacked messages that have no time for their redelivery yet.
	unscheduled seqs.Set
}

// loadWork is the work to load an unacked or exhausted message, or to set the time of its redelivery.
const loadWork = 16

// load does a step, and stages its changes. It returns true after the last one.
func (c *draftConsumer) load(budget store.Budget) (done bool) {
	e, state := c.stream.engine, c.archived.State
	defer e.saveChanges(c.streamConsumer)
	mayContinue := func() bool {
		e.meter.Add(loadWork)
		return !budget.Spent()
	}
	switch {
	case !c.begun:
		c.begin()
	case len(state.Pending) > 0:
		takeWhile(state.Pending, c.loadUnacked, mayContinue)
	case len(state.Redelivered) > 0:
		takeWhile(state.Redelivered, c.loadExhausted, mayContinue)
	default:
		for more := true; more && c.unscheduled.Len() > 0; more = mayContinue() {
			c.scheduleRestored(c.unscheduled.Pop(), e.clock.Now, e.clock.Offset)
		}
		return c.unscheduled.Len() == 0
	}
	return false
}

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

// begin sets the position, and adds the consumer to the store.
func (c *draftConsumer) begin() {
	a, stream := c.archived, c.stream.stored.State()
	c.delivered = sequencePair{a.State.Delivered.Consumer, max(min(a.State.Delivered.Stream, stream.Last), stream.First-1)}
	c.nextSeq = max(a.Extra.NextSeq, c.delivered.stream+1)
	c.stream.meter.Add(len(a.Extra.Selected)/16 + len(a.Extra.Unreceived))
	c.selected = slices.DeleteFunc(a.Extra.Selected, func(seq uint64) bool { return seq <= c.delivered.stream || seq >= min(c.nextSeq, stream.Last+1) })
	slices.Sort(a.Extra.Unreceived)
	if c.addToStore() {
		c.saveState()
	}
	c.begun = true
}

// subscribe prepares the consumer for its clients. It delivers nothing until the engine wakes it. The stream's index
// must not have the consumer, because its place there depends on refiltered.
func (c *draftConsumer) subscribe() {
	s := c.stream
	// The archive does not show whether the filters were changed.
	if c.refiltered = len(c.filter) > 0 && c.holdsMessages(); c.refiltered {
		c.saveConfig()
	}
	s.serveConsumer(c.streamConsumer)
	s.scheduler.Set(&c.timer, math.MaxInt64)
}

func (c *draftConsumer) fits(seq uint64) bool {
	return seq >= c.stream.stored.State().First && seq <= c.delivered.stream
}

func (c *draftConsumer) loadUnacked(seq uint64, p archive.Pending) {
	if !c.fits(seq) {
		return
	}
	d := delivery{consumerSeq: max(min(p.Sequence, c.delivered.consumer), 1)}
	if _, unreceived := slices.BinarySearch(c.archived.Extra.Unreceived, seq); !unreceived {
		d.deliveries = int(min(c.archived.State.Redelivered[seq], math.MaxInt32-1) + 1)
		d.delayedUntil = clock.After(max(p.Timestamp, 1), c.ackWait(d.deliveries))
	}
	c.unacked.add(seq, d)
	c.unscheduled.Add(seq)
	c.changes, c.delays = d.appendState(seq, c.changes, c.delays)
	c.urgent = true
}

func (c *draftConsumer) loadExhausted(seq, _ uint64) {
	if c.fits(seq) && !c.unacked.seqs.Has(seq) && c.stream.config.Retention != api.RetentionLimits && c.config.MaxDeliver > 0 {
		c.exhausted.Add(seq)
		c.recordChange(changeExhausted, seq)
		c.urgent = true
	}
}
