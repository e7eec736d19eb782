package jetstream

import "vigil/broker/internal/store"

// sweep is the search for messages that no consumer needs, in a stream with retention "interest".
type sweep struct {
	parts []sweepPart // the sweep has not examined these yet
	// running is set while the sweep needs further steps. It is stored, so that a sweep of the whole
	// stream starts after a restart.
	running bool
	// begun is set by the first sweep, which examines the whole stream: before a restart, consumers in
	// memory may have needed further messages.
	begun bool
}

// sweepPart has the messages in seqs, and those from next to before end that filter selects.
type sweepPart struct {
	seqs      seqSet
	next, end uint64
	filter    filter
}

// wholeStream returns all messages.
func (s *stream) wholeStream() []sweepPart { return []sweepPart{{end: s.stored.NextSeq()}} }

// neededMessages returns at least the messages that the stream keeps for the consumer. It returns
// none unless the retention is "interest".
func (c *streamConsumer) neededMessages() []sweepPart {
	s := c.stream
	switch {
	case s.config.Retention != retentionInterest:
		return nil
	case !s.sweep.begun, len(s.consumers.byName) == 1, len(c.selected) > 0: // selected messages may match an earlier filter
		return s.wholeStream()
	}
	return []sweepPart{{seqs: c.exhausted.clone()}, {c.unacked.seqs.clone(), c.nextSeq, s.stored.NextSeq(), c.filter}}
}

// deleteUnneeded examines messages, and deletes each one that no consumer needs, if the retention is
// "interest". Call it after a consumer was removed, or its filter or the retention was changed. If
// there are many, a job does most of the work.
func (s *stream) deleteUnneeded(messages []sweepPart) {
	s.sweep.begun = s.sweep.begun || len(messages) > 0
	s.addToSweep(messages...)
}

func (s *stream) addToSweep(messages ...sweepPart) {
	s.sweep.parts = append(s.sweep.parts, messages...)
	if !s.sweep.running && !s.sweepStep() {
		s.sweep.running = true
		s.saveConfig()
		s.startJob(s.sweepStep, nil)
	}
}

// resumeSweep starts a sweep again that a restart has interrupted.
func (s *stream) resumeSweep() {
	s.sweep = sweep{parts: s.wholeStream(), running: true, begun: true}
	s.engine.queueJob(job{stream: s, step: s.sweepStep}) // not at once: consumers in memory may still be missing, see takeOver
}

// sweepWork is the work to examine a message, apart from reading it, visiting its consumers and deleting it.
const sweepWork = 3

// sweepStep examines the next messages. It reports whether the sweep is complete.
func (s *stream) sweepStep() bool {
	e := s.engine
	for budget := e.newStep(); len(s.sweep.parts) > 0 && s.config.Retention == retentionInterest; e.meter.Add(sweepWork) {
		if budget.Spent() {
			return false
		}
		var m store.Message
		var found bool
		switch p := &s.sweep.parts[0]; {
		case p.seqs.len() > 0:
			m, found = s.stored.Get(p.seqs.pop())
		case p.next < p.end:
			m, found, p.next = s.stored.Next(p.next, p.filter, searchStep)
		default:
			s.sweep.parts = s.sweep.parts[1:]
		}
		if found && !s.needed(&m) {
			s.stored.Delete(m.Seq)
		}
	}
	if s.sweep.parts = nil; s.sweep.running {
		s.sweep.running = false
		s.saveConfig()
	}
	return true
}

// answerAfterSweep is like answerAfter. It waits until the stream has no unneeded messages, so that
// the client's next consumer does not get them.
func (s *stream) answerAfterSweep(r *apiRequest, answer func() any) (any, *apiError) {
	return s.answerAfter(r, func() bool { return !s.sweep.running || s.sweepStep() }, func() (any, *apiError) { return answer(), nil })
}
