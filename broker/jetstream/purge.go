package jetstream

import (
	"bytes"
	"math"
)

// purge removes the messages of a stream before a sequence. It works in steps, so that other
// streams do not have to wait for a long purge.
type purge struct {
	stream *stream
	filter filter // at most one pattern
	// next is the sequence at which the next step starts. end is the first sequence that the purge
	// keeps.
	next, end uint64
	purged    uint64 // number of removed messages

	// Only set if the purge takes more than one step.
	timer timer
	reply []byte
}

// purgeStep is the maximum number of messages that one step removes. That takes about a millisecond.
const purgeStep = 500

// newPurge returns a purge of the messages with sequences below end. With a filter, it only removes
// matching messages. If keep is above 0, end is not used: the purge removes all messages except the
// last ones, and keep is their number. With a filter, only matching messages count.
func (s *stream) newPurge(f filter, end, keep uint64) *purge {
	end = min(end, s.stored.State().Last+1)
	if keep > 0 {
		end = s.startOfLast(f, keep)
	}
	first := uint64(0)
	if len(f) > 0 {
		var last uint64
		first, last, _ = s.stored.Extent(f)
		end = min(end, last+1)
	}
	return &purge{stream: s, filter: f, next: first, end: end}
}

// step removes up to purgeStep messages. It reports whether the purge is complete.
func (p *purge) step() bool {
	stored := p.stream.stored
	if len(p.filter) == 0 {
		state := stored.State()
		// A purge of the whole stream needs no steps: the store does not read the messages then.
		if stepEnd := state.First + purgeStep; stepEnd < p.end && p.end <= state.Last {
			p.purged += stored.DropBefore(stepEnd)
			return false
		}
		p.purged += stored.DropBefore(p.end)
		p.stream.notifyPurged(p.end > state.Last)
		return true
	}
	deleted, next := stored.DeleteMatching(p.filter, p.next, p.end, purgeStep)
	p.purged += uint64(deleted)
	p.next = next
	if next < p.end {
		return false
	}
	p.stream.notifyPurged(false)
	return true
}

// finish runs all remaining steps, without other work of the engine in between. It returns the number of
// removed messages.
func (p *purge) finish() (purged uint64) {
	for !p.step() {
	}
	return p.purged
}

// continueLater runs the remaining steps one by one, with other work of the engine in between.
// After the last step, it calls finish and sends the result to the client.
func (p *purge) continueLater(reply []byte, finish func() any) {
	e := p.stream.engine
	p.reply = bytes.Clone(reply)
	p.timer = timer{at: e.now, run: func() int64 {
		if e.streams[p.stream.config.Name] != p.stream { // deleted, or its store has failed
			e.errors++
			h := newHead("stream_purge")
			h.Error = errNoStream
			e.out.json(p.reply, h)
			return math.MaxInt64
		}
		if !p.step() {
			return e.now
		}
		e.out.json(p.reply, finish())
		return math.MaxInt64
	}}
	e.timers.add(&p.timer)
}
