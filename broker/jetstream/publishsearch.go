package jetstream

import (
	"bytes"

	"vigil/internal/wire"
)

// A new message can depend on the last message of a subject. This file finds that one in steps, while the stream
// holds the new message back. See heldInput.

// preparePublish does a step of the searches that a published message needs. It returns true if they are done.
func (s *stream) preparePublish(op *wire.Op) bool {
	h := headers(op.Header())
	expects := bytes.Contains(h, []byte(expectedSubjectSeq))
	switch {
	case expects && h.has(expectedSubject) && !s.stored.PrepareLast(filter{string(h.get(expectedSubject))}, searchStep):
		return false
	case s.config.AllowMsgSchedules && !s.stored.PrepareLastOf(h.get(headerScheduler), searchStep):
		return false
	case expects && !s.stored.PrepareLastOf(s.storedSubject(op.Subject), searchStep):
		return false
	}
	return s.prepareStore(op.Subject)
}

// needsPrevious reports whether storing any message needs the previous one of its subject.
func (s *stream) needsPrevious() bool {
	return s.config.AllowMsgCounter || s.transforms.republish != nil || s.schedules.Len() > 0 || s.stored.FindsLastMessages()
}

// prepareStore does a step of the searches that storeMessage needs for a subject, also in the streams
// that store the message again when it is republished. It returns true if they are done.
func (s *stream) prepareStore(subject []byte) bool {
	for hops := 0; s != nil && s.needsPrevious() && hops <= maxRepublishes; hops++ {
		if subject = s.storedSubject(subject); !s.stored.PrepareLastOf(subject, searchStep) {
			return false
		}
		s, subject = s.republishedTo(subject)
	}
	return true
}
