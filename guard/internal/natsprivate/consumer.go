package natsprivate

import (
	"reflect"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Consumer identifies the consumer of a call of Consume. A field is zero if it cannot be read.
type Consumer struct {
	Sub          *nats.Subscription // gets the messages and the heartbeats
	JS           jetstream.JetStream
	Stream, Name string
}

// ConsumerOf returns the consumer of c. It needs no lock, because these fields never change.
func ConsumerOf(c jetstream.ConsumeContext) Consumer {
	var result Consumer
	running := reflect.ValueOf(c)
	if sub := field[*nats.Subscription](running, "subscription"); sub != nil {
		result.Sub = *sub
	}
	consumer := pointerField(running, "consumer")
	js := pointerField(consumer, "js")
	stream := field[string](consumer, "stream")
	name := field[string](consumer, "name")
	if js.IsValid() && stream != nil && name != nil {
		result.JS, _ = js.Interface().(jetstream.JetStream)
		result.Stream = *stream
		result.Name = *name
	}
	return result
}
