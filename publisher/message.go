package publisher

import "vigil/connection"

// Msg is a message to publish, a received reply, or one of Event.AtRisk. It has the fields Subject, Reply (the
// subject for a reply, empty if none is expected), Header (may be nil) and Data. The method Message of a
// subscriber.Msg returns it as a Msg.
type Msg = connection.Message

// Stored is the place of a message in a stream.
type Stored struct {
	Stream   string
	Sequence uint64 // number of the message in the stream, from 1
}
