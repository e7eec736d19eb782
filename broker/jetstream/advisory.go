package jetstream

import (
	"strings"

	"vigil/broker/jetstream/internal/api"
)

// Advisories tell clients and streams that something has happened, such as the deletion of a stream.

const advisoryPrefix = "$JS.EVENT.ADVISORY."

// advise publishes an event. Its field "type" is "io.nats.jetstream." followed by kind. Streams
// that store the subject get the event, too: for example, a dead-letter stream stores the events
// about max_deliver.
func (e *engine) advise(eventSubject, kind string, fields map[string]any) {
	target := []byte(eventSubject)
	streams := e.streamsOf(target)
	if len(streams) == 0 && e.findSubscriber(target, false) == 0 { // encoding is slow, and each nak causes an event
		return
	}
	fields["type"], fields["id"], fields["timestamp"] = "io.nats.jetstream."+kind, e.randomName(), e.clock.Date()
	if e.domain != "" {
		fields["domain"] = e.domain
	}
	text := api.Encode(fields)
	e.meter.Add(len(text) / 8) // a map is slow to encode
	e.out.Message(target, target, nil, nil, text)
	e.capture(streams, &newMessage{subject: target, payload: text})
}

// adviseStream publishes the advisory that a stream was created, updated or deleted.
func (e *engine) adviseStream(s *stream, event, action string) {
	e.advise(advisoryPrefix+"STREAM."+event+"."+s.config.Name, "advisory.v1.stream_action", map[string]any{"stream": s.config.Name, "action": action})
}

// adviseConsumer publishes the advisory that a consumer was created or deleted.
func (e *engine) adviseConsumer(c *streamConsumer, event, action string) {
	stream := c.stream.config.Name
	e.advise(advisoryPrefix+"CONSUMER."+event+"."+stream+"."+c.name, "advisory.v1.consumer_action", map[string]any{"stream": stream, "consumer": c.name, "action": action})
}

// consumerEvents has the events about a consumer and its messages. Each value has the start of the
// event's subject, and the kind for advise.
var consumerEvents = map[string][2]string{
	"max_deliver": {advisoryPrefix + "CONSUMER.MAX_DELIVERIES", "advisory.v1.max_deliver"},
	"terminated":  {advisoryPrefix + "CONSUMER.MSG_TERMINATED", "advisory.v1.terminated"},
	"nak":         {advisoryPrefix + "CONSUMER.MSG_NAKED", "advisory.v1.nak"},
	"pause":       {advisoryPrefix + "CONSUMER.PAUSE", "advisory.v1.consumer_pause"},
	"pinned":      {advisoryPrefix + "CONSUMER.PINNED", "advisory.v1.consumer_group_pinned"},
	"unpinned":    {advisoryPrefix + "CONSUMER.UNPINNED", "advisory.v1.consumer_group_unpinned"},
	"acked":       {"$JS.EVENT.METRIC.CONSUMER.ACK", "metric.v1.consumer_ack"},
}

// publishAdvisory publishes an event about a consumer. event is a key of consumerEvents. more has
// further fields for the JSON object.
func (e *engine) publishAdvisory(c *consumer, event string, more map[string]any) {
	stream, _, _ := strings.Cut(string(c.ackPrefix[len("$JS.ACK."):]), ".")
	more["stream"], more["consumer"] = stream, c.name
	if event == "pinned" || event == "unpinned" {
		more["account"] = e.accountName
	}
	e.advise(consumerEvents[event][0]+"."+stream+"."+c.name, consumerEvents[event][1], more)
}
