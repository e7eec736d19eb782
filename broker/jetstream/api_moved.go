package jetstream

//vigil:pure

import (
	"encoding/json"
	"slices"

	"vigil/broker/jetstream/internal/tasks"
	"vigil/internal/jsapi"
	"vigil/internal/subject"
)

// This file has the parts of requests that concern only the sealed copy of a stream that vigil move leaves.

// hasMessagesFor reports whether the named consumer exists, and has pending or unacked messages.
func (s *stream) hasMessagesFor(name string) bool {
	c := s.consumerNamed(name)
	if c == nil {
		return false
	}
	info := c.Describe()
	return info.Pending > 0 || info.AckPending > 0
}

// removeDirectConsumers adds a task that removes the consumers of other servers' mirrors and sources. They are not
// listed, so the move cannot delete them. These servers then create them again, and get errMoved.
func (s *stream) removeDirectConsumers() {
	rest := slices.Clone(s.consumers.inOrder)
	s.queue.Then(tasks.Task{Stream: s, Step: func() bool {
		for budget := s.meter.Step(); len(rest) > 0 && !budget.Spent(); rest = rest[1:] {
			if c := rest[0]; c.Config.Direct && s.consumerNamed(c.Name) == c {
				c.remove()
			}
			s.meter.Add(consumerWork)
		}
		return len(rest) == 0
	}})
}

// movedStreamsOverlapping returns the moved streams that stored messages with a subject, sorted by name. A client that
// finds its stream by subject then gets errMoved from its next request.
func (e *engine) movedStreamsOverlapping(pattern string) []*stream {
	moved := make(map[string]*stream)
	e.meter.Add(len(e.streams) / visitsPerWork)
	for name, s := range e.streams {
		if !s.isMoved() || s.isUnreadable() {
			continue
		}
		var before struct{ Subjects []string }
		text := s.config.Metadata[jsapi.MoveConfigKey]
		e.meter.Add(len(text) / jsonBytesPerWork)
		err := json.Unmarshal([]byte(text), &before)
		if err == nil && slices.ContainsFunc(before.Subjects, func(stored string) bool { return subject.Overlap(stored, pattern) }) {
			moved[name] = s
		}
	}
	return sorted(moved)
}
