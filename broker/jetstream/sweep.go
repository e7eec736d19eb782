package jetstream

// sweep is the search for messages that no consumer needs, in a stream with retention "interest".
type sweep struct {
	// The sequences from next to before end are not examined yet.
	next, end uint64
	// running is set while the sweep needs further steps. It is stored, so that the sweep starts
	// again after a restart.
	running bool
}

// deleteUnneeded deletes the messages that no consumer needs, if the stream's retention is
// "interest". Call it after a consumer was removed, or its filter or the retention was changed. In a
// long stream, a job does most of the work.
func (s *stream) deleteUnneeded() {
	s.sweep.next, s.sweep.end = 0, s.stored.State().Last+1
	if !s.sweepStep() && !s.sweep.running {
		s.sweep.running = true
		s.saveConfig()
		s.startJob(s.sweepStep, nil)
	}
}

// resumeSweep starts a sweep again that a restart has interrupted.
func (s *stream) resumeSweep() {
	s.sweep = sweep{end: s.stored.State().Last + 1, running: true}
	s.engine.queueJob(job{stream: s, step: s.sweepStep}) // not at once: consumers in memory may still be missing, see takeOver
}

// sweepStep examines the next messages. It reports whether the sweep is complete.
func (s *stream) sweepStep() bool {
	for steps := purgeStep; s.sweep.next < s.sweep.end && s.config.Retention == retentionInterest; {
		if steps <= 0 {
			return false
		}
		m, found, next := s.stored.Next(s.sweep.next, nil, searchStep)
		s.sweep.next, steps = next, steps-m.Steps()
		if found && !s.needed(&m) {
			s.stored.Delete(m.Seq)
		}
	}
	if s.sweep.running {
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
