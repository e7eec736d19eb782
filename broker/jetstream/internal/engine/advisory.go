package engine

import "vigil/broker/jetstream/internal/api"

// Advisories tell clients and streams that something has happened, such as the deletion of a stream.

// auditSubject gets an advisory for each answered request to the API.
const auditSubject = api.AdvisoryPrefix + "API"

// advise publishes an event. Its field "type" is "io.nats.jetstream." followed by kind. Streams
// that store the subject get the event, too: for example, a dead-letter stream stores the events
// about max_deliver.
func (e *Engine) advise(eventSubject, kind string, fields map[string]any) {
	target := []byte(eventSubject)
	if !e.hasReceiver(target) { // encoding is slow, and each nak causes an event
		return
	}
	fields["type"], fields["id"], fields["timestamp"] = "io.nats.jetstream."+kind, e.randomName(), e.clock.Date()
	if e.domain != "" {
		fields["domain"] = e.domain
	}
	text := api.Encode(fields)
	e.meter.Add(len(text) / 8) // a map is slow to encode
	e.out.Message(target, target, nil, nil, text)
	e.capture(e.streamsOf(target), &newMessage{subject: target, payload: text})
}

// hasReceiver reports whether a client or a stream would get an event.
func (e *Engine) hasReceiver(eventSubject []byte) bool {
	return len(e.streamsOf(eventSubject)) > 0 || e.findSubscriber(eventSubject, false) != 0
}

// adviseStream publishes the advisory that a stream was created, updated or deleted.
func (e *Engine) adviseStream(s *stream, event, action string) {
	e.advise(api.AdvisoryPrefix+"STREAM."+event+"."+s.config.Name, "advisory.v1.stream_action", map[string]any{"stream": s.config.Name, "action": action})
}
