package jetstream

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"time"

	"vigil/broker/internal/archive"
	"vigil/broker/internal/store"
)

// archived returns a copy of the consumer for a backup.
func (c *streamConsumer) archived() *archive.Consumer {
	e, last, floor := c.stream.engine, c.stream.stored.State().Last, c.ackFloor()
	state := &archive.ConsumerState{ // a new consumer can start after the end of the stream
		Delivered: archive.SequencePair{Consumer: c.delivered.consumer, Stream: min(c.delivered.stream, last)},
		AckFloor:  archive.SequencePair{Consumer: floor.consumer, Stream: min(floor.stream, last)},
		Pending:   make(map[uint64]archive.Pending, len(c.unacked.bySeq)), Redelivered: make(map[uint64]uint64),
	}
	a := &archive.Consumer{Name: c.name, Config: encodeConfig(&c.config), State: state,
		Extra: archive.Extra{Created: c.created, NextSeq: c.nextSeq, Selected: slices.Clone(c.selected)}}
	for seq, d := range c.unacked.bySeq {
		due := d.redeliverAt
		if d.queued {
			due = e.now
		}
		waitsSince := after(due, time.Duration(e.clockOffset)) - int64(c.ackWait(d.deliveries))
		state.Pending[seq] = archive.Pending{Sequence: d.consumerSeq, Timestamp: waitsSince}
		if d.deliveries > 1 {
			state.Redelivered[seq] = uint64(d.deliveries - 1)
		} else if d.deliveries == 0 {
			a.Extra.Unreceived = append(a.Extra.Unreceived, seq)
		}
	}
	for seq := range c.exhausted {
		state.Redelivered[seq] = uint64(max(c.config.MaxDeliver, 1))
	}
	return a
}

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

// addArchived adds a consumer from a backup.
func (s *stream) addArchived(config consumerConfig, a *archive.Consumer) {
	e := s.engine
	c := s.addConsumer(config, unixTime(cmp.Or(nanoseconds(a.Extra.Created), e.wallTime(e.now))))
	state := c.archivedState(a, s.stored.State())
	c.restore(state, nil, e.now, e.clockOffset)
	if c.addToStore() {
		s.stored.AddChange(c.stored, state, true)
	}
	e.countPendingInSteps(c)
}

// archivedState converts the state in a backup to the form of consumer.state. It leaves out what does
// not fit the stream: an older nats-server saves the consumers later than the messages.
func (c *consumer) archivedState(a *archive.Consumer, stream store.State) []byte {
	s := a.State
	delivered := sequencePair{s.Delivered.Consumer, max(min(s.Delivered.Stream, stream.Last), stream.First-1)}
	next := max(a.Extra.NextSeq, delivered.stream+1)
	b := appendChange(nil, changePosition, next, delivered.consumer, delivered.stream)

	selected := slices.DeleteFunc(a.Extra.Selected, func(seq uint64) bool { return seq <= delivered.stream || seq >= min(next, stream.Last+1) })
	slices.Sort(selected)
	selected = slices.Compact(selected)
	b = appendChange(b, changeSelected, append([]uint64{uint64(len(selected))}, selected...)...)

	wasDelivered := func(seq uint64) bool { return seq >= stream.First && seq <= delivered.stream }
	slices.Sort(a.Extra.Unreceived)
	var delays []byte
	for seq, p := range s.Pending {
		if !wasDelivered(seq) {
			continue
		}
		deliveries := min(s.Redelivered[seq], math.MaxInt32-1) + 1
		if _, unreceived := slices.BinarySearch(a.Extra.Unreceived, seq); unreceived {
			deliveries = 0
		} else {
			delays = appendChange(delays, changeDelayed, seq, uint64(after(max(p.Timestamp, 1), c.ackWait(int(deliveries)))))
		}
		b = appendChange(b, changeUnacked, seq, max(min(p.Sequence, delivered.consumer), 1), deliveries)
	}
	for seq := range s.Redelivered {
		if _, unacked := s.Pending[seq]; !unacked && c.keepExhausted && c.config.MaxDeliver > 0 && wasDelivered(seq) {
			b = appendChange(b, changeExhausted, seq)
		}
	}
	return append(b, delays...)
}
