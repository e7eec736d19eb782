package jetstream

import "bytes"

// capture stores a message that the engine itself has sent: an advisory, a delivery or a republished message. The broker
// does not send such messages back to the engine. There is no publisher that could get an error.
//
// If a stream is busy, the message waits in its queue. Its record is then in the same commit as the operation that has
// caused it, so a crash keeps both or none.
func (e *engine) capture(streams []*stream, m *newMessage) {
	for _, s := range streams {
		if q := s.queue; q.isIdle() && s.prepareStore(m.subject) {
			own := *m // storeMessage can change the message
			q.begin()
			_, _, _ = e.storeMessage(s, &own)
			q.end()
		} else {
			own := newMessage{subject: bytes.Clone(m.subject), header: bytes.Clone(m.header), payload: bytes.Clone(m.payload), republishes: m.republishes}
			q.then(s.captureTask(&own))
		}
	}
}

func (s *stream) captureTask(m *newMessage) task {
	return task{stream: s, size: taskOverhead + len(m.subject) + len(m.header) + len(m.payload),
		record: &taskRecord{Kind: taskCaptured, Subject: m.subject, Header: m.header, Payload: m.payload, Republishes: m.republishes},
		step: func() bool {
			if !s.prepareStore(m.subject) {
				return false
			}
			_, _, _ = s.engine.storeMessage(s, m)
			return true
		}}
}
