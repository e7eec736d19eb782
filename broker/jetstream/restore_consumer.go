package jetstream

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"vigil/broker/internal/archive"
)

// checkArchived returns the configuration of a consumer in a backup. It returns an error if the stream
// cannot have the consumer.
func (s *stream) checkArchived(a *archive.Consumer) (config consumerConfig, err error) {
	limits := &s.engine.limits
	if err := (&apiRequest{payload: a.Config}).parse(&config); err != nil {
		return config, err
	}
	config.Name = cmp.Or(config.Name, a.Name)
	config.Replicas = min(config.Replicas, 1) // the client can change that only for the stream
	config = config.withDefaults(s.config.ConsumerLimits, limits)
	config.applyLimits(limits)
	if err := cmp.Or(config.check(&s.config, limits), s.checkNewConsumer(&config, nil)); err != nil {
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
	unscheduled seqSet
}

// loadStep is the number of unacked messages that one step loads. That takes about a millisecond.
const loadStep = unackedStep / 4

// load does a step, and stages its changes. It returns true after the last one.
func (c *draftConsumer) load() (done bool) {
	e, state := c.stream.engine, c.archived.State
	defer e.saveChanges(c.streamConsumer)
	switch {
	case !c.begun:
		c.begin()
	case len(state.Pending) > 0:
		takeSome(state.Pending, c.loadUnacked)
	case len(state.Redelivered) > 0:
		takeSome(state.Redelivered, c.loadExhausted)
	default:
		for range min(loadStep, c.unscheduled.len()) {
			c.scheduleRestored(c.unscheduled.pop(), e.now, e.clockOffset)
		}
		return c.unscheduled.len() == 0
	}
	return false
}

// takeSome removes up to loadStep elements from a map, and calls f for each.
func takeSome[V any](m map[uint64]V, f func(uint64, V)) {
	steps := loadStep
	for seq, v := range m {
		delete(m, seq)
		f(seq, v)
		if steps--; steps == 0 {
			return
		}
	}
}

// begin sets the position, and adds the consumer to the store.
func (c *draftConsumer) begin() {
	a, stream := c.archived, c.stream.stored.State()
	c.delivered = sequencePair{a.State.Delivered.Consumer, max(min(a.State.Delivered.Stream, stream.Last), stream.First-1)}
	c.nextSeq, c.recordedSeq = max(a.Extra.NextSeq, c.delivered.stream+1), c.delivered.consumer
	selected := slices.DeleteFunc(a.Extra.Selected, func(seq uint64) bool { return seq <= c.delivered.stream || seq >= min(c.nextSeq, stream.Last+1) })
	slices.Sort(selected)
	c.selected = slices.Compact(selected)
	slices.Sort(a.Extra.Unreceived)
	if c.addToStore() {
		c.saveState()
	}
	c.begun = true
}

// subscribe prepares the consumer for its clients. It delivers nothing until the engine wakes it.
func (c *draftConsumer) subscribe() {
	s := c.stream
	s.consumers.remove(c.streamConsumer) // its place in the index depends on refiltered
	// The archive does not show whether the filters were changed.
	if c.refiltered = len(c.filter) > 0 && c.holdsMessages(); c.refiltered {
		c.saveConfig()
	}
	s.serveConsumer(c.streamConsumer)
	s.engine.timers.set(&c.timer, math.MaxInt64)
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
		d.delayedUntil = after(max(p.Timestamp, 1), c.ackWait(d.deliveries))
	}
	c.unacked.add(seq, d)
	c.unscheduled.add(seq)
	c.changes, c.delays = d.appendState(seq, c.changes, c.delays)
	c.urgent = true
}

func (c *draftConsumer) loadExhausted(seq, _ uint64) {
	if c.fits(seq) && !c.unacked.seqs.has(seq) && c.stream.config.Retention != retentionLimits && c.config.MaxDeliver > 0 {
		c.exhausted.add(seq)
		c.recordChange(changeExhausted, seq)
		c.urgent = true
	}
}
