package jetstream

//vigil:pure

import (
	"vigil/broker/jetstream/internal/consumer"
	"vigil/broker/jetstream/internal/tasks"
)

// consumerHostOf implements [consumer.Host] for the consumers of one stream.
type consumerHostOf struct{ stream *stream }

// newConsumerEnv returns what the stream's consumers need. serveStream adds the queue.
func (s *stream) newConsumerEnv() consumer.Env {
	return consumer.Env{Account: s.accountName, StreamConfig: &s.config, Messages: s.stored, Clock: &s.clock, Meter: s.meter, Out: &s.out,
		Buffers: &s.engine.consumerBuffers, Host: consumerHostOf{s}}
}

func (h consumerHostOf) Subscriber(subject []byte, needsAck bool) uint64 {
	return h.stream.findSubscriber(subject, needsAck)
}

func (h consumerHostOf) Listener(subject []byte, queue string, needsAck bool) uint64 {
	return h.stream.findListener(subject, queue, needsAck)
}

func (h consumerHostOf) StorerOf(target []byte) func(subject, header, payload []byte) {
	e := h.stream.engine
	streams := e.streamsOf(target)
	if len(streams) == 0 {
		return nil
	}
	return func(subject, header, payload []byte) {
		e.capture(streams, &newMessage{subject: subject, header: header, payload: payload})
	}
}

func (h consumerHostOf) SubjectChanges() uint64 { return h.stream.engine.subs.changes }

func (h consumerHostOf) Advise(subject, kind string, fields map[string]any) {
	h.stream.engine.advise(subject, kind, fields)
}

func (h consumerHostOf) Then(name string, record *tasks.Record, step func(*consumer.State) (done bool)) {
	h.stream.queue.Then(h.stream.consumerTask(name, record, step))
}
