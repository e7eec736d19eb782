package publisher

import (
	"vigil/connection"
	"vigil/internal/jsapi"
)

// Msg is a message to publish, a received reply, or one of Event.AtRisk. It has the fields Subject, Reply (the
// subject for a reply, empty if none is expected), Header (may be nil) and Data. The method Message of a
// subscriber.Msg returns it as a Msg.
type Msg = connection.Message

// Stored is the place of a message in a stream.
type Stored struct {
	Stream   string
	Sequence uint64 // number of the message in the stream, from 1
	// Duplicate is true if the stream already had a message with the same Nats-Msg-Id, and did not store this one.
	// Sequence is that of the earlier message, which may be the publisher's own first attempt.
	Duplicate bool
}

func storedOf(ack *jsapi.Stored) Stored {
	return Stored{Stream: ack.Stream, Sequence: ack.Seq, Duplicate: ack.Duplicate}
}
