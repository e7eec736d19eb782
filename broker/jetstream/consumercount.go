package jetstream

//vigil:pure

import (
	"fmt"
	"math"
	"slices"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/seqs"
)

// This file counts the messages that a consumer has never delivered: its num_pending. The stream must not change between
// the steps of a count.

// selectedCount counts the messages in consumer.selected that the stream still has.
type selectedCount struct {
	examined int
	found    uint64
}

// step reports whether the count is complete.
func (n *selectedCount) step(c *streamConsumer, budget store.Budget) (done bool) {
	for n.examined < len(c.selected) {
		if c.stream.stored.Has(c.selected[n.examined]) {
			n.found++
		}
		if n.examined++; budget.Spent() {
			break
		}
	}
	return n.examined == len(c.selected)
}

// newCount returns a function that does a step of the consumer's count. After the last one, it sets pending and
// returns true.
func (c *streamConsumer) newCount() (step func() (done bool)) {
	var selected selectedCount
	return func() bool {
		stored, budget := c.stream.stored, c.stream.meter.Step()
		if !selected.step(c, budget) || !stored.PrepareCount(c.nextSeq, c.filter, budget) {
			return false
		}
		c.pending = selected.found + stored.Count(c.nextSeq, c.filter)
		return true
	}
}

// count adds a task that sets pending to the running operation.
func (c *streamConsumer) count() { c.stream.then(c.newCount()) }

// firstCount sets pending for all consumers of a stream, after a restart or a restore. It reads the stream once for all
// consumers with rare filters. A count for each of them would read it thousands of times.
type firstCount struct {
	stream *stream
	// unvisited has the consumers that visit has not completed. The next two fields are for the first of them.
	unvisited []*streamConsumer
	unchecked []seqs.Set // its unacked and exhausted messages
	selected  selectedCount
	// slow has the consumers whose count must read many messages. perFilter has their number for each filter.
	slow      []*streamConsumer
	perFilter map[string]int
	// The consumers in shared lack the messages from next on.
	shared consumerIndex
	next   uint64
}

func (s *stream) newFirstCount() *firstCount {
	return &firstCount{stream: s, unvisited: slices.Clone(s.consumers.inOrder), perFilter: make(map[string]int),
		shared: newConsumerIndex(s.meter), next: math.MaxUint64}
}

// step reports whether the count is complete.
func (p *firstCount) step() (done bool) {
	meter := p.stream.meter
	for budget := meter.Step(); !budget.Spent(); meter.Add(1) {
		switch {
		case len(p.unvisited) > 0:
			p.visit(p.unvisited[0], budget)
		case len(p.slow) > 0:
			p.countSlow(p.slow[0], budget)
		case p.next < p.stream.stored.NextSeq():
			p.countShared(budget)
		default:
			return true
		}
	}
	return false
}

// visit continues with a consumer's messages before nextSeq. It then adds the later ones, if that needs little work.
func (p *firstCount) visit(c *streamConsumer, budget store.Budget) {
	stored := p.stream.stored
	if !p.dropRemoved(c, budget) || !p.selected.step(c, budget) {
		return
	}
	c.pending = p.selected.found
	if stored.CountsQuickly(c.nextSeq, c.filter) {
		c.pending += stored.Count(c.nextSeq, c.filter)
	} else {
		p.slow = append(p.slow, c)
		p.perFilter[fmt.Sprint(c.filter)]++
	}
	p.unvisited, p.unchecked, p.selected = p.unvisited[1:], nil, selectedCount{}
	if len(p.unvisited) == 0 {
		stored.AbandonExtents()
	}
}

// dropRemoved drops the unacked messages that the stream no longer has. A consumer stores such a change later than the
// stream does. dropRemoved reports whether it has checked all messages.
func (p *firstCount) dropRemoved(c *streamConsumer, budget store.Budget) (done bool) {
	if p.unchecked == nil {
		p.unchecked = []seqs.Set{c.unacked.seqs.Clone(), c.exhausted.Clone()}
	}
	for i, remove := range []func(uint64){c.removeUnacked, c.removeExhausted} {
		for seqs := &p.unchecked[i]; seqs.Len() > 0; {
			if budget.Spent() {
				return false
			}
			if seq := seqs.Pop(); !p.stream.stored.Has(seq) {
				remove(seq)
			}
		}
	}
	return true
}

// countSlow continues the count of a slow consumer, or leaves it to countShared.
func (p *firstCount) countSlow(c *streamConsumer, budget store.Budget) {
	// The store remembers its counts for a few filters, so a count for each of their consumers costs little.
	hasRareFilter := len(p.perFilter) > fewConsumers && p.perFilter[fmt.Sprint(c.filter)] <= fewConsumers
	stored := p.stream.stored
	if hasRareFilter {
		p.shared.add(c)
		p.next, p.slow = min(p.next, c.nextSeq), p.slow[1:]
	} else if stored.PrepareCount(c.nextSeq, c.filter, budget) {
		c.pending += stored.Count(c.nextSeq, c.filter)
		p.slow = p.slow[1:]
	}
}

// countShared counts the next message for all consumers in shared.
func (p *firstCount) countShared(budget store.Budget) {
	m, found, next := p.stream.stored.Next(p.next, nil, budget)
	if p.next = next; !found {
		return
	}
	for c := range p.shared.candidates(m.Subject) {
		p.stream.meter.Add(1)
		if m.Seq >= c.nextSeq && c.filter.Matches(m.Subject) {
			c.pending++
		}
	}
}

// countWorkAtStart is the work for the count of a stream before it is served. Until the count is complete, the stream's
// operations wait, and the monitoring shows too low a num_pending.
const countWorkAtStart = 32 * store.Millisecond

// countLoaded sets pending for the consumers of a stream that was just loaded from the store.
func (s *stream) countLoaded() {
	p := s.newFirstCount()
	for budget := s.meter.Budget(countWorkAtStart); !p.step(); {
		if budget.Spent() {
			s.then(p.step)
			return
		}
	}
}
