package subscriber

//vigil:pure

import (
	"fmt"
	"strings"
)

// Replay makes a subscription that misses no messages. It needs a stream that stores them, for
// example in nats-server's JetStream.
//
//	orders, err := sub.Subscribe("orders.>", subscriber.Replay())
//	...
//	for msg, err := range orders.Messages(ctx) {
//
// The subscription starts with the messages that are stored from now on, or earlier with
// [FromBeginning], [FromSequence] or [FromTime]. They arrive in the order of the stream, each once.
// After a lost connection it continues after the last message received, and an EventCaughtUp has
// the number of messages that arrived late, and shows whether any was missed. With [Durable] it
// also continues after a restart of the program.
//
// With Replay, Subscribe waits for the broker, for up to 10 s. It returns an error if the stream
// cannot be read. If there is no stream, the error wraps ErrNoStream. While there is no connection,
// Subscribe returns at once, and the subscription starts when the client connects. If the stream is
// deleted later, the loop gets an error. If you continue the loop, it waits until the stream exists
// again. If JetStream refuses a request, the error wraps a *JetStreamError. If JetStream becomes
// unavailable, the loop only waits, and an EventReplayFailed has the reason.
//
// If a loop is slow, its messages stay in the stream and arrive later. The Subscriber drops none of
// them, and other subscriptions do not wait. But the stream may have limits, such as a maximum age.
// An EventCaughtUp reports the messages that the stream dropped before they were received.
//
// Replay cannot be combined with Queue, DropNewest, DropOldest and Block.
//
// The subscription keeps the server's limits, such as max_request_batch and max_ack_pending. If one
// makes reading impossible, the error names it. On a slow link, a message may take any time while
// its bytes arrive. A backlog delays the other subscriptions by about a second, or by the time of
// one large message.
//
// A stream that was deleted and created again is read from its beginning, and EventCaughtUp has an
// error. Some nats-servers change a stream's creation time at a restart. If no older message is
// left, the client then reports a new stream, but delivers nothing twice.
func Replay(opts ...ReplayOption) Option {
	return Option{func(o *options) {
		o.replay = &replayOptions{}
		for _, opt := range opts {
			if opt.set != nil {
				opt.set(o.replay)
			}
		}
	}}
}

// ReplayOption changes [Replay].
type ReplayOption struct{ set func(*replayOptions) }

// replayOptions are the combined ReplayOptions of a subscription.
type replayOptions struct {
	durable   string
	isDurable bool
	stream    string
	isStream  bool
	domain    string
	isDomain  bool
	start     startPosition
	starts    int // number of options that have set start
}

// Durable gives the subscription a name under which the broker stores its position. A program that
// is started again continues at that position. The first time, the subscription starts with the
// messages that are stored from then on, unless an option such as FromBeginning sets another start.
//
// The broker keeps the position in a consumer of that name until you delete it, for example with
// nats consumer rm. But if the consumer_limits of the stream have an inactive_threshold, the broker
// deletes a consumer that was not used for that long.
//
// A message counts as handled when the loop asks for the next one, or when the handler returns.
// After a crash, only the message that was being handled is delivered again, within some seconds.
// If you leave a loop with break or return, the next loop also gets the current message again. To
// avoid that for a message that was handled, end the loop by its context. If the broker crashes as
// well, more messages may be delivered again: nats-server stores acks with a short delay. The same
// holds if the last acks are lost with the connection of the crashed program.
// Deliveries that were lost in a restart of the broker are requested again after half a second,
// unless another program seems to use the name.
//
// Subscriptions with the same name, also in other programs, share the messages. One message is
// handled at a time, in order. The next one is delivered when the broker has the ack of the
// previous one, which takes a round trip. If only one program uses the name, the broker soon
// delivers up to 256 messages in advance, and the program does not wait a round trip for each
// message. If such a program crashes, or loses the broker for more than 5 s, other programs with
// the same name may handle its prefetched messages, several at a time.
//
// Messages that are queued when the subscription ends stay in the stream for the next time. Channel
// and Concurrency are not available.
//
// FromSequence and FromTime are refused for a work queue.
func Durable(name string) ReplayOption {
	return ReplayOption{func(o *replayOptions) {
		o.durable = name
		o.isDurable = true
	}}
}

// FromStream sets the name of the stream to read. Without it, the subscriber asks the broker for
// the stream that holds the subject. FromStream is needed if several streams hold it, if no stream
// holds all of a wildcard subject, and for a stream that gets its messages from other streams.
func FromStream(name string) ReplayOption {
	return ReplayOption{func(o *replayOptions) {
		o.stream = name
		o.isStream = true
	}}
}

// InDomain sets the JetStream domain of the stream, for example that of a hub for a program that is
// connected to a leaf node. The default is the domain of the connected server.
func InDomain(name string) ReplayOption {
	return ReplayOption{func(o *replayOptions) {
		o.domain = name
		o.isDomain = true
	}}
}

// check returns an error for the first value or combination that is not valid.
func (r *replayOptions) check(o *options) error {
	switch {
	case r.isDurable && !isName(r.durable):
		return fmt.Errorf("%w: Durable %q: want a name without spaces, dots, wildcards and slashes",
			ErrBadOption, r.durable)
	case r.isStream && !isName(r.stream):
		return fmt.Errorf("%w: FromStream %q: want a name without spaces, dots, "+
			"wildcards and slashes", ErrBadOption, r.stream)
	case r.isDomain && !isName(r.domain):
		return fmt.Errorf("%w: InDomain %q: want a name without spaces, dots, "+
			"wildcards and slashes", ErrBadOption, r.domain)
	case r.starts > 1:
		return fmt.Errorf("%w: FromBeginning, FromSequence and FromTime exclude each other",
			ErrBadOption)
	case r.start.kind == atSequence && r.start.seq == 0:
		return fmt.Errorf("%w: FromSequence is 0, the least is 1", ErrBadOption)
	case o.isQueue:
		return fmt.Errorf("%w: Replay and Queue exclude each other; to share messages, "+
			"use Replay(Durable(name)) in each member", ErrBadOption)
	case o.overflow != pauseBriefly:
		return fmt.Errorf("%w: Replay drops nothing, and so excludes DropNewest, "+
			"DropOldest and Block", ErrBadOption)
	case r.isDurable && o.concurrency > 1:
		return fmt.Errorf("%w: Durable and Concurrency exclude each other: "+
			"one message is handled at a time", ErrBadOption)
	}
	return nil
}

// isName reports whether s is a valid name in JetStream.
func isName(s string) bool {
	return s != "" && len(s) <= 255 && !strings.ContainsAny(s, " \t\r\n\f.*>/\\\x00")
}

// replayError is the reason why a subscription with Replay cannot read its stream, and what to do.
// It does not end a loop.
type replayError struct {
	subject string
	err     error
}

func (e *replayError) Error() string {
	return "subscriber: replay " + e.subject + ": " + e.err.Error()
}

func (e *replayError) Unwrap() error { return e.err }
