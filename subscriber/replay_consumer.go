package subscriber

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"vigil/internal/jsapi"
	"vigil/subscriber/internal/jsclient"
)

// startConsumer creates a consumer that delivers from the current position, or continues with the
// durable one.
func (r *replay) startConsumer(ctx context.Context, caller jsclient.Caller) error {
	if err := r.tryStartConsumer(ctx, caller); err != nil {
		if r.ctx.Err() != nil {
			return cmp.Or[error](r.client.Err(), ErrClosed)
		}
		return &replayError{r.sub.subject, err}
	}
	return nil
}

// tryStartConsumer does the work of startConsumer, which adds context to its errors.
func (r *replay) tryStartConsumer(ctx context.Context, caller jsclient.Caller) error {
	connNumber := r.leaveConsumer()
	stream, err := r.findStream(ctx, caller, connNumber)
	if err != nil {
		return err
	}
	name := stream.Config.Name
	existing, err := r.existingConsumer(ctx, caller, stream)
	if err != nil {
		return err
	}
	if existing == nil && !r.HasPosition() {
		if err := r.opts.start.check(stream); err != nil {
			return err
		}
	}
	r.mu.Lock()
	isStillOurs := r.prefetch.isStillOurs(existing, time.Now())
	r.mu.Unlock()
	if existing != nil && existing.Config.MaxAckPending > 1 {
		// Get the unacked messages first, and then one message at a time, until it is known that no
		// other program reads from this consumer.
		if err := r.source.SetMaxAckPending(ctx, caller, name, existing, 1); err != nil {
			return err
		}
	}
	config := r.useStream(stream, existing)
	if existing != nil {
		r.useConsumer(existing, connNumber, isStillOurs)
		return nil
	}
	consumer, err := r.source.CreateConsumer(ctx, caller, stream, config)
	if err != nil {
		return err
	}
	// If the stream was replaced meanwhile, the consumer is on the new stream, with a position in
	// the old one.
	isReplaced, err := r.source.IsReplaced(ctx, caller, stream)
	if isReplaced || err != nil {
		if !r.opts.isDurable { // existingConsumer deletes a durable one in the next attempt
			r.api.DeleteConsumer(name, consumer.Name)
		}
		if err != nil {
			return err
		}
		return r.tryStartConsumer(ctx, caller)
	}
	r.useConsumer(consumer, connNumber, isStillOurs)
	return nil
}

// leaveConsumer deletes the last consumer, unless it is durable. It returns the number of the
// connection for the next one.
func (r *replay) leaveConsumer() (connNumber int64) {
	if !r.opts.isDurable {
		r.mu.Lock()
		old := r.cursor.consumer
		r.cursor.consumer = "" // ignore its further deliveries
		r.mu.Unlock()
		if old != "" {
			r.api.DeleteConsumer(r.StreamName(), old)
		}
	}
	connNumber = r.client.Stats().Connections
	r.mu.Lock()
	defer r.mu.Unlock()
	if connNumber != r.health.connNumber {
		r.cursor.releasePrefetched() // after the loss, another program may get them
		r.pulls.window = pullWindow{}
	}
	return connNumber
}

// findStream returns the stream to read, from an answer on the connection with this number.
func (r *replay) findStream(
	ctx context.Context, caller jsclient.Caller, connNumber int64,
) (*jsapi.Stream, error) {
	stream, err := r.source.FindStream(ctx, caller, r.StreamName())
	if err == nil && r.client.Stats().Connections != connNumber {
		return nil, jsclient.ErrLost // the client has reconnected meanwhile
	}
	hasJetStream := !errors.Is(err, jsclient.ErrNoJetStream)
	if errors.Is(err, ErrNoStream) && hasJetStream {
		r.mu.Lock()
		r.cursor.noStream = true
		r.mu.Unlock()
	}
	return stream, err
}

// useStream applies the settings and the state of the stream, and returns the start for a new
// consumer. existing is the durable consumer, or nil.
func (r *replay) useStream(stream *jsapi.Stream, existing *jsapi.Consumer) jsapi.ConsumerConfig {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stream = stream.Config.Name
	r.prefetch.limit = 1 // with MaxMessages, messages that are delivered again would count twice
	if r.sub.opts.maxMessages == math.MaxInt64 {
		wanted := jsapi.ConsumerConfig{MaxAckPending: min(maxPrefetch, r.pulls.wanted.Batch)}
		r.prefetch.limit = wanted.Within(&stream.Config).MaxAckPending
	}
	if existing == nil {
		r.cursor.releasePrefetched() // the new consumer starts at the current message
	}
	if existing == nil || r.cursor.isNewStream(stream) {
		r.cursor.unacked.clearAckSubjects() // they were for a consumer that was deleted
	}
	r.cursor.wholeStream = coversAll(r.sub.subject, stream.Config.Subjects)
	return r.cursor.consumerConfig(stream, existing)
}

// useConsumer makes consumer the current one. isStillOurs is false if another program may have the
// messages that we released.
func (r *replay) useConsumer(consumer *jsapi.Consumer, connNumber int64, isStillOurs bool) {
	r.mu.Lock()
	r.cursor.consumerStarted(consumer)
	r.health.start(connNumber, consumer.Config.AckWait)
	r.pulls.consumerStarted(&consumer.Config)
	r.prefetch.consumerStarted(consumer)
	acksToRepeat := r.cursor.unacked.recentAckSubjects()
	if !isStillOurs {
		r.cursor.unacked.toNak = nil
	}
	r.redelivery = redelivery{}
	expected := r.cursor.unacked.expectedAgain(consumer)
	if r.opts.isDurable && expected > 1 { // a single message needs no sorting
		sendsNaks := len(r.cursor.unacked.toNak) > 0
		r.redelivery.begin(consumer, sendsNaks, time.Now())
		r.sub.queue.holdForRedelivery(expected)
	}
	r.mu.Unlock()
	r.api.MarkReachable()
	// Without its ack, a message is delivered again, and acked then.
	_ = r.api.PublishAll(ackDone, acksToRepeat...)
}

// coversAll reports whether a wildcard subject matches all messages of a stream with these
// subjects.
func coversAll(pattern string, subjects []string) bool {
	for _, s := range subjects {
		if !jsapi.Covers([]string{pattern}, s) {
			return false
		}
	}
	return len(subjects) > 0
}

// existingConsumer returns the durable consumer with the name of this subscription, or nil. It
// deletes a consumer that would skip messages, and then returns nil.
func (r *replay) existingConsumer(
	ctx context.Context, caller jsclient.Caller, stream *jsapi.Stream,
) (*jsapi.Consumer, error) {
	if !r.opts.isDurable {
		return nil, nil
	}
	consumer, err := r.source.FindDurable(ctx, caller, stream.Config.Name)
	if consumer == nil {
		return nil, err
	}
	r.mu.Lock()
	wouldSkip := r.cursor.wouldSkip(stream, consumer)
	r.mu.Unlock()
	if wouldSkip {
		return nil, r.source.DeleteDurable(ctx, caller, stream.Config.Name)
	}
	return consumer, nil
}
