package position

import (
	"slices"

	"vigil/internal/protocol/jsapi"
)

// ledger records what has become of each sequence of a stream, for Replay and Durable.
//
// The position moves forward only in pass. A range that it passes without a message is a gap, and
// settle finds out what was in it: other subjects, removed messages, or something unknown. "No
// message was missed" means that all gaps had only other subjects.
type ledger struct {
	position uint64 // each sequence up to this one was received, or is in a gap

	open    []gap // they wait for a state of the stream
	checked int   // the first ones of open were passed before the latest request for that state
	// again has the sequences that a durable consumer may deliver again. It is not settled before
	// the consumer had the chance.
	again gap

	// proved counts announced messages that never came. suspected counts removed sequences that may
	// have had other subjects. A loss is counted when both agree: the server's number of pending
	// messages can be wrong.
	proved, suspected uint64

	loss loss // is not reported yet
}

// gap is a range of sequences without a message.
type gap struct {
	from, to uint64
	size     uint64 // less than the range if that includes messages that have arrived
	kind     gapKind
}

// gapKind has the knowledge about a gap when it is passed. The order is for join: a later kind has
// more doubt.
type gapKind uint8

const (
	noneOfOurs gapKind = iota // it had no message that the subscription lacks
	allRemoved                // the stream had removed all its messages
	skipped                   // like allOurs, but the consumer has passed it: without a state, it counts as removed
	allOurs                   // all its messages were for the subscription; the stream may have some

	mayBeOld    // like mayBeOurs, but its messages may have been removed before they concerned us
	overrun     // like mayBeOurs, but the queue was full, so a limit has probably overtaken the reader
	mayBeOurs   // a message that the stream lacks may have been for the subscription
	mayBeUnseen // the consumer may have delivered its messages, but not to this run and connection
)

// maxOpenGaps limits the memory. A reader of one subject has a gap between any two messages.
const maxOpenGaps = 256

// loss is the contents of a report of missed messages.
type loss struct {
	dropped   uint64
	isUnknown bool  // there may be more
	err       error // why messages were lost that cannot be counted
}

// pass moves the position to the sequence to, over a gap of this kind.
func (l *ledger) pass(to uint64, kind gapKind) {
	if to <= l.position {
		return
	}
	g := gap{from: l.position + 1, to: to, size: to - l.position, kind: kind}
	l.position = to
	switch kind {
	case noneOfOurs:
	case allRemoved:
		l.apply(settle([]gap{g}, nil, l.proved))
	case mayBeUnseen:
		l.again.join(g)
	default:
		l.addOpen(g)
	}
}

// restartAt begins the ledger again, in a stream that does not continue at the position.
func (l *ledger) restartAt(position uint64) {
	isUnknown := l.loss.isUnknown || l.hasGaps()
	*l = ledger{position: position, loss: l.loss}
	l.loss.isUnknown = isUnknown
}

func (l *ledger) hasGaps() bool { return len(l.open) > 0 || l.again.size > 0 }

func (l *ledger) addOpen(g gap) {
	if len(l.open) >= maxOpenGaps && len(l.open) > l.checked {
		l.open[len(l.open)-1].join(g)
		return
	}
	l.open = append(l.open, g)
}

// join adds another gap, which must have no sequence in common with g.
func (g *gap) join(other gap) {
	if g.size == 0 {
		*g = other
		return
	}
	g.from = min(g.from, other.from)
	g.to = max(g.to, other.to)
	g.size += other.size
	g.kind = max(g.kind, other.kind)
}

// release records that a received message must be delivered again.
func (l *ledger) release(seq uint64) { l.again.join(gap{seq, seq, 1, mayBeUnseen}) }

// receiveAgain records a message that arrives after the position has passed it. It reports whether
// that was expected.
func (l *ledger) receiveAgain(seq uint64) (isExpected bool) {
	g := &l.again
	if g.size == 0 || seq < g.from || g.to < seq {
		return false
	}
	g.size--
	if seq == g.from {
		g.from++
	}
	return true
}

// endRedeliveries is called when the consumer has delivered again all that it will.
func (l *ledger) endRedeliveries() {
	if l.again.size > 0 {
		l.addOpen(l.again)
	}
	l.again = gap{}
}

// addProof records announced messages that will not arrive.
func (l *ledger) addProof(n uint64) {
	l.proved += n
	l.apply(verdict{})
}

// forgetHints is called when the consumer has nothing left that it has announced.
func (l *ledger) forgetHints() {
	if len(l.open) == 0 {
		l.proved = 0
		l.suspected = 0
	}
}

// allowOtherSubjects is called if the open gaps may have had other subjects after all.
func (l *ledger) allowOtherSubjects() {
	for i, g := range l.open {
		if g.kind == skipped || g.kind == allOurs {
			l.open[i].kind = mayBeOurs
		}
	}
}

// beginCheck is called before the state of the stream is requested.
func (l *ledger) beginCheck() { l.checked = len(l.open) }

// endCheck settles the gaps that were passed before that request. s is nil if it has failed for good.
func (l *ledger) endCheck(s *jsapi.StreamState) {
	l.apply(settle(l.open[:l.checked], s, l.proved))
	l.open = slices.Delete(l.open, 0, l.checked)
	l.checked = 0
}

// failCheck settles the gaps whose report must not wait for another request.
func (l *ledger) failCheck() {
	var left []gap
	for _, g := range l.open {
		if g.kind == skipped {
			l.apply(settle([]gap{g}, nil, l.proved))
		} else {
			left = append(left, g)
		}
	}
	l.open = left
	l.checked = 0
}

func (l *ledger) apply(v verdict) {
	l.proved -= min(l.proved, v.removed)
	l.suspected += v.suspected
	confirmed := min(l.proved, l.suspected)
	l.proved -= confirmed
	l.suspected -= confirmed
	l.loss.dropped += v.removed + confirmed
	l.loss.isUnknown = l.loss.isUnknown || v.isUnknown
}

// verdict is the result of settle. The zero value means that the gaps had only other subjects.
type verdict struct {
	removed   uint64 // to report
	suspected uint64 // removed, too, but perhaps of other subjects
	isUnknown bool   // removed may be too low
}

// settle decides what was in these gaps. s is a state of the stream from after they were passed, or
// nil. proved is the number of announced messages that never came, and are not counted yet.
//
// A sequence that the stream still has was not for us, or the consumer would have delivered it. The
// subject of a removed one is unknown. It may also have been removed after the consumer passed it.
func settle(gaps []gap, s *jsapi.StreamState, proved uint64) (v verdict) {
	var beforeFirst, unsure, old uint64
	for _, g := range gaps {
		if g.kind == allRemoved || g.kind == skipped && s == nil {
			v.removed += g.size
			continue
		}
		if s == nil || s.LastSeq < g.to {
			v.isUnknown = true
			continue
		}
		front, holes := g.removedFrom(s)
		switch g.kind {
		case skipped: // a kept message has a former subject, or an operator has moved the consumer
			v.removed += front + holes
			v.isUnknown = v.isUnknown || front+holes < g.size
		case allOurs:
			v.removed += front + holes
		case mayBeOld:
			old += front + holes
		case overrun:
			v.removed += front
			unsure += holes
		case mayBeOurs:
			beforeFirst += front
			unsure += front + holes
		case mayBeUnseen:
			v.isUnknown = v.isUnknown || front+holes > 0
		}
	}
	// If some messages are lost for certain, a limit has overtaken the reader. It has then removed
	// all sequences before the stream's first one unread.
	var counted uint64
	if proved > v.removed {
		counted = min(unsure+old, max(beforeFirst, proved-v.removed))
	}
	v.removed += counted
	v.suspected = unsure + old - counted
	v.isUnknown = v.isUnknown || unsure > counted
	return v
}

// removedFrom returns how many sequences of g the stream lacks at most: before its first message,
// and after that.
func (g *gap) removedFrom(s *jsapi.StreamState) (front, holes uint64) {
	first := s.FirstKept()
	if g.from < first {
		front = min(g.size, min(g.to+1, first)-g.from)
	}
	if first <= g.to {
		holes = min(g.size-front, s.HolesIn(max(g.from, first), g.to))
	}
	return front, holes
}
