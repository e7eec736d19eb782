package jetstream

// purge removes the messages of a stream before a sequence. It works in steps, so that other
// streams do not have to wait for a long purge.
type purge struct {
	stream *stream
	filter filter // at most one pattern
	// next is the sequence at which the next step starts. end is the first sequence that the purge
	// keeps.
	next, end uint64
	purged    uint64 // number of removed messages
	// keep is the number of messages before end that the purge must keep, too. The first steps move
	// end back until keep is 0.
	keep uint64
	// narrowed is set after narrow has succeeded.
	narrowed bool
}

// purgeStep is the maximum number of messages that one step removes. That takes about a millisecond.
const purgeStep = 500

// newPurge returns a purge of the messages with sequences below end. With a filter, it only removes
// matching messages. If keep is above 0, the purge keeps the last of these messages, and keep is
// their number. With a filter, only matching messages count.
func (s *stream) newPurge(f filter, end, keep uint64) *purge {
	return &purge{stream: s, filter: f, end: min(end, s.stored.State().Last+1), keep: keep}
}

// narrow limits the purge to the sequences that the filter may select. It returns false if it needs
// further steps.
func (p *purge) narrow() bool {
	stored := p.stream.stored
	if !stored.PrepareExtent(p.filter, searchStep) {
		return false
	}
	first, last, count := stored.Extent(p.filter)
	p.next, p.end, p.narrowed = first, min(p.end, last+1), true
	if p.keep > 0 && p.keep >= count {
		p.end, p.keep = 0, 0
	}
	return true
}

// step removes up to purgeStep messages. It reports whether the purge is complete.
func (p *purge) step() bool {
	stored := p.stream.stored
	if !p.narrowed && !p.narrow() {
		return false
	}
	if p.keep > 0 {
		if p.end, p.keep = stored.CountBack(p.filter, p.end, p.keep, searchStep); p.keep > 0 && p.end > 0 {
			return false
		}
	}
	if len(p.filter) == 0 {
		state := stored.State()
		// A purge of the whole stream needs no steps: the store does not read the messages then.
		if p.end <= state.Last {
			if p.purged += stored.DropSome(p.end, purgeStep); stored.State().First < p.end {
				return false
			}
		}
		p.purged += stored.DropBefore(p.end)
		p.stream.notifyPurged(">", p.end > state.Last)
		return true
	}
	deleted, next := stored.DeleteMatching(p.filter, p.next, p.end, purgeStep)
	p.purged += uint64(deleted)
	p.next = next
	if next < p.end {
		return false
	}
	p.stream.notifyPurged(p.filter[0], false)
	return true
}
