package engine

import (
	"slices"

	"vigil/broker/jetstream/internal/api"
	"vigil/internal/protocol/subject"
)

// candidateStreams returns at least the streams that have a subject which overlaps with a pattern, sorted by name.
func candidateStreams[T subject.Text](e *Engine, pattern T) (streams []*stream) {
	var names []string
	subject.VisitOverlapping(&e.subs.subjects, pattern, func(name string) bool {
		names = append(names, name)
		return true
	})
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if s := e.subjectOwner(name); s != nil { // otherwise it is suspended
			streams = append(streams, s)
		}
	}
	return streams
}

// stores is like streamConfig.stores, and counts the work for a long list of subjects.
func (s *stream) stores(target []byte) bool {
	s.meter.Add(len(s.config.Subjects) / api.ComparisonsPerWork)
	return s.config.Stores(target)
}

// streamsOf returns the streams that store messages to a subject.
func (e *Engine) streamsOf(target []byte) []*stream {
	return slices.DeleteFunc(candidateStreams(e, target), func(s *stream) bool { return !s.stores(target) })
}

// streamsOverlapping returns the streams that store some of the subjects that match a pattern, sorted by name.
func (e *Engine) streamsOverlapping(pattern string) []*stream {
	return slices.DeleteFunc(candidateStreams(e, pattern), func(s *stream) bool { return !s.config.Overlaps(pattern) })
}
