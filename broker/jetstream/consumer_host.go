package jetstream

//vigil:pure

import "vigil/broker/jetstream/internal/tasks"

// consumerHostOf implements [consumer.Host] for the consumers of one stream.
type consumerHostOf struct{ stream *stream }

// newConsumerEnv returns what the stream's consumers need. serveStream adds the queue.
func (s *stream) newConsumerEnv() consumerEnv {
	return consumerEnv{account: s.accountName, streamConfig: &s.config, messages: s.stored, clock: &s.clock, meter: s.meter, out: &s.out,
		buffers: &s.engine.consumerBuffers, host: consumerHostOf{s}}
}

func (h consumerHostOf) subscriber(subject []byte, needsAck bool) uint64 {
	return h.stream.engine.findSubscriber(subject, needsAck)
}

func (h consumerHostOf) listener(subject []byte, queue string, needsAck bool) uint64 {
	return h.stream.engine.findListener(subject, queue, needsAck)
}

func (h consumerHostOf) storerOf(target []byte) func(subject, header, payload []byte) {
	e := h.stream.engine
	streams := e.streamsOf(target)
	if len(streams) == 0 {
		return nil
	}
	return func(subject, header, payload []byte) {
		e.capture(streams, &newMessage{subject: subject, header: header, payload: payload})
	}
}

func (h consumerHostOf) subjectChanges() uint64 { return h.stream.engine.subjectChanges }

func (h consumerHostOf) advise(subject, kind string, fields map[string]any) {
	h.stream.engine.advise(subject, kind, fields)
}

func (h consumerHostOf) then(name string, record *tasks.Record, step func(*consumer) (done bool)) {
	h.stream.queue.Then(h.stream.consumerTask(name, record, step))
}
