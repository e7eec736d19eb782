package subscriber

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"vigil/internal/jsapi"
)

// startConsumer creates a consumer that delivers from the current position, or continues with the durable one.
func (r *replay) startConsumer(ctx context.Context, caller apiCaller) error {
	if err := r.tryStartConsumer(ctx, caller); err != nil {
		if r.ctx.Err() != nil {
			return cmp.Or[error](r.client.Err(), ErrClosed)
		}
		return &replayError{r.sub.subject, err}
	}
	return nil
}

// tryStartConsumer does the work of startConsumer, which adds context to its errors.
func (r *replay) tryStartConsumer(ctx context.Context, caller apiCaller) error {
	r.mu.Lock()
	oldConsumer, name := r.cursor.consumer, r.stream
	if !r.opts.isDurable {
		r.cursor.consumer = "" // ignore its further deliveries
	}
	r.mu.Unlock()
	if oldConsumer != "" && !r.opts.isDurable {
		r.deleteConsumer(name, oldConsumer)
	}
	connNumber := r.client.Stats().Connections
	r.mu.Lock()
	if connNumber != r.consumerConn {
		r.cursor.releasePrefetched() // the broker may deliver them to another program after the loss
		r.window = pullWindow{}
	}
	r.mu.Unlock()
	stream, err := r.findStream(ctx, caller)
	if err == nil && r.client.Stats().Connections != connNumber {
		return errLost // the client has reconnected meanwhile
	}
	if errors.Is(err, ErrNoStream) && !errors.Is(err, errNoJetStream) { // the broker has JetStream, but not this stream
		r.mu.Lock()
		r.cursor.noStream = true
		r.mu.Unlock()
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.maxAckPending = 1
	if r.sub.opts.maxMessages == math.MaxInt64 { // with MaxMessages, messages that are delivered again would count twice
		r.maxAckPending = jsapi.ConsumerConfig{MaxAckPending: min(maxPrefetch, r.defaultPull.Batch)}.Within(&stream.Config).MaxAckPending
	}
	r.mu.Unlock()
	var existing *jsapi.Consumer
	if r.opts.isDurable {
		if existing, err = r.existingConsumer(ctx, caller, stream); err != nil {
			return err
		}
	}
	if existing == nil && !r.hasPosition() {
		if err := r.opts.start.check(stream); err != nil {
			return err
		}
	}
	r.mu.Lock()
	// stillOurs is true while no other program can have received the messages that we released.
	stillOurs := !r.isPrefetching && time.Since(r.stoppedAt) < reservedAfterLoss
	r.mu.Unlock()
	if existing != nil && existing.Config.MaxAckPending > 1 {
		stillOurs = true // if another program had started to read, it would have set max_ack_pending to 1
		// Get the unacked messages first, and then one message at a time, until it is known that no other program
		// reads from this consumer.
		if err := r.setMaxAckPending(ctx, caller, stream.Config.Name, existing, 1); err != nil {
			return err
		}
	}
	r.mu.Lock()
	if existing == nil {
		r.cursor.releasePrefetched() // the new consumer starts at the current message
	}
	if existing == nil || r.cursor.isNewStream(stream) {
		r.cursor.unacked.clearAckSubjects() // they were for a consumer that was deleted
	}
	r.stream = stream.Config.Name
	r.cursor.wholeStream = coversAll(r.sub.subject, stream.Config.Subjects)
	config := r.cursor.consumerConfig(stream, existing)
	r.mu.Unlock()
	consumer := existing
	if existing == nil {
		if consumer, err = r.createConsumer(ctx, caller, stream, config); err != nil {
			return err
		}
		// If the stream was replaced meanwhile, the consumer is on the new stream, with a position in the old one.
		if replaced, err := r.isReplaced(ctx, caller, stream); replaced || err != nil {
			if !r.opts.isDurable { // existingConsumer deletes a durable one in the next attempt
				r.deleteConsumer(stream.Config.Name, consumer.Name)
			}
			if err != nil {
				return err
			}
			return r.tryStartConsumer(ctx, caller)
		}
	}
	r.mu.Lock()
	r.cursor.consumerStarted(consumer)
	r.needsConsumer, r.isActive, r.consumerWorks, r.consumerErr = false, true, false, nil
	r.pullRequest, r.ackWait = r.defaultPull.Within(&consumer.Config), consumer.Config.AckWait
	r.generation++
	r.wasLarge = false
	r.consumerConn = connNumber
	r.isPrefetching, r.soleReaderChecks = false, 0
	if consumer.Requests == 0 {
		r.soleReaderChecks = 1 // no other program has an open request
	}
	u := &r.cursor.unacked
	acksToRepeat := u.recentAckSubjects()
	if !stillOurs { // the released messages may be with another program now
		u.toNak = nil
	}
	// The broker delivers the unacked messages again. Their order may change if no pull request was open when they
	// became available. So the queue waits until all have arrived, and sorts them.
	unacked := len(u.toNak)
	if len(u.unhandled)+len(u.handled) == 0 { // we have just started: they were delivered to a program that has ended
		unacked = consumer.Unacked
	}
	r.awaitsRedelivery, r.redelivered, r.hasNewMessage = r.opts.isDurable && unacked > 1, 0, false
	if r.awaitsRedelivery {
		r.sub.queue.holdForRedelivery(unacked)
	}
	r.mu.Unlock()
	r.markReachable()
	_ = r.publishAll(ackDone, acksToRepeat...) // without its ack, a message is delivered again, and acked then
	return nil
}

// isReplaced reports whether the stream was deleted since findStream returned it. It may have been created again.
func (r *replay) isReplaced(ctx context.Context, caller apiCaller, stream *jsapi.Stream) (bool, error) {
	var now jsapi.Stream
	err := r.request(ctx, caller, jsapi.StreamInfoOf(stream.Config.Name), nil, &now)
	if jsapi.Is(err, jsapi.ErrNoStream) {
		return true, nil
	}
	return err == nil && !now.Created.Equal(stream.Created), err
}

// coversAll reports whether a wildcard subject matches all messages of a stream with these subjects.
func coversAll(pattern string, subjects []string) bool {
	for _, s := range subjects {
		if !jsapi.Covers([]string{pattern}, s) {
			return false
		}
	}
	return len(subjects) > 0
}

// findStream returns the stream to read: the one from FromStream, the one read before, or the only one that holds the
// subject.
func (r *replay) findStream(ctx context.Context, caller apiCaller) (*jsapi.Stream, error) {
	r.mu.Lock()
	name := cmp.Or(r.opts.stream, r.stream)
	r.mu.Unlock()
	stream := new(jsapi.Stream)
	err := error(&jsapi.Error{ErrCode: jsapi.ErrNoStream})
	if name != "" {
		err = r.request(ctx, caller, jsapi.StreamInfoOf(name), nil, stream)
	}
	if jsapi.Is(err, jsapi.ErrNoStream) {
		if r.opts.isStream {
			return nil, fmt.Errorf("%w: no stream has the name %s", ErrNoStream, name)
		}
		if name, err = r.searchStream(ctx, caller); err != nil {
			return nil, err
		}
		err = r.request(ctx, caller, jsapi.StreamInfoOf(name), nil, stream)
	}
	if err != nil {
		return nil, err
	}
	if err := r.checkStream(stream); err != nil {
		return nil, err
	}
	return stream, nil
}

// searchStream asks the JetStream API for the stream that holds the subject.
func (r *replay) searchStream(ctx context.Context, caller apiCaller) (name string, err error) {
	var names jsapi.Names
	if err := r.request(ctx, caller, jsapi.StreamNames, map[string]string{"subject": r.sub.subject}, &names); err != nil {
		return "", err
	}
	switch len(names.Streams) {
	case 0:
		return "", fmt.Errorf("%w; add one, for example: nats stream add NAME --subjects '%s'", ErrNoStream, r.sub.subject)
	case 1:
		return names.Streams[0], nil
	}
	return "", fmt.Errorf("several streams store this subject: %s; subscribe to the subjects of each stream, or choose one with Replay(FromStream(name))", strings.Join(names.Streams, ", "))
}

// checkStream returns an error if the subscription could miss messages with this stream.
func (r *replay) checkStream(stream *jsapi.Stream) error {
	name, holds := stream.Config.Name, stream.Config.Subjects
	switch {
	case jsapi.IsMoved(stream.Config.Sealed, stream.Config.Metadata):
		return jsapi.Moved(name, stream.Config.Metadata)
	case r.opts.isStream:
	case stream.Config.Metadata[jsapi.MoveConfigKey] != "":
		return fmt.Errorf("stream %s is being moved to a NATS cluster; if this lasts, run vigil move again", name)
	case stream.Config.Transform != nil:
		return fmt.Errorf("stream %s changes the subjects of its messages; choose it with Replay(FromStream(%q)), and subscribe to the changed subjects", name, name)
	case !jsapi.Covers(holds, r.sub.subject):
		return fmt.Errorf("stream %s holds only %s; add the missing subjects to the stream, or read only its messages with Replay(FromStream(%q))", name, strings.Join(holds, ", "), name)
	}
	if !r.opts.isDurable && (stream.Config.Retention == jsapi.Interest || stream.Config.Retention == jsapi.WorkQueue) {
		return fmt.Errorf("stream %s keeps messages only for consumers that acknowledge them (retention %s); use Replay(Durable(name))", name, stream.Config.Retention)
	}
	return nil
}

// existingConsumer returns the durable consumer with the name of this subscription, or nil. It deletes a consumer
// that would skip messages, and then returns nil.
func (r *replay) existingConsumer(ctx context.Context, caller apiCaller, s *jsapi.Stream) (*jsapi.Consumer, error) {
	stream, c := s.Config.Name, new(jsapi.Consumer)
	err := r.request(ctx, caller, jsapi.ConsumerInfoOf(stream, r.opts.durable), nil, c)
	if jsapi.Is(err, jsapi.ErrNoConsumer) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if setting := r.mismatch(&c.Config); setting != "" {
		return nil, fmt.Errorf("stream %s already has a consumer %s with other settings: %s; choose another name for Durable, or delete that consumer", stream, r.opts.durable, setting)
	}
	r.mu.Lock()
	wouldSkip := r.cursor.wouldSkip(s, c)
	r.mu.Unlock()
	if !wouldSkip {
		return c, nil
	}
	err = r.request(ctx, caller, jsapi.DeleteConsumer(stream, r.opts.durable), nil, new(jsapi.Consumer))
	if jsapi.Is(err, jsapi.ErrNoConsumer) {
		return nil, nil
	}
	return nil, err
}

// mismatch describes the first setting of a consumer that this subscription cannot use, or returns an empty string.
func (r *replay) mismatch(c *jsapi.ConsumerConfig) string {
	switch {
	case c.DeliverSubject != "":
		return "it pushes its messages to " + c.DeliverSubject
	case c.AckPolicy != jsapi.AckExplicit:
		return "ack_policy is " + c.AckPolicy + ", want " + jsapi.AckExplicit
	case c.Filter != r.sub.subject || len(c.Filters) > 0:
		return fmt.Sprintf("filter_subject is %q, want %q", strings.Join(append(c.Filters, c.Filter), ","), r.sub.subject)
	case c.MaxAckPending < 1 || c.MaxAckPending > maxPrefetch:
		return fmt.Sprintf("max_ack_pending is %d, want 1 to %d", c.MaxAckPending, maxPrefetch)
	}
	return ""
}

// setMaxAckPending sets how many unacked messages a durable consumer may have.
func (r *replay) setMaxAckPending(ctx context.Context, caller apiCaller, stream string, consumer *jsapi.Consumer, n int) error {
	update, err := consumer.Update(stream, n)
	if err != nil {
		return err
	}
	return r.request(ctx, caller, jsapi.CreateConsumer(stream, r.opts.durable, r.sub.subject), update, new(jsapi.Consumer))
}

// adjustPrefetch raises max_ack_pending of the durable consumer if more messages wait in the stream and no other
// program reads from the consumer. Messages are then prefetched, and we do not wait a round trip for each message.
// If there is another program, adjustPrefetch sets max_ack_pending to 1, so that messages are handled one at a time.
func (r *replay) adjustPrefetch(ctx context.Context, caller apiCaller) {
	r.mu.Lock()
	stream, waitsForNext := r.stream, r.cursor.hasPending && len(r.cursor.unacked.unhandled) <= 1
	canPrefetch := r.opts.isDurable && r.maxAckPending > 1
	unhandledBefore, deliveriesBefore := len(r.cursor.unacked.unhandled), r.deliveries
	r.mu.Unlock()
	if !canPrefetch || !waitsForNext {
		return
	}
	consumer := new(jsapi.Consumer)
	if r.request(ctx, caller, jsapi.ConsumerInfoOf(stream, r.opts.durable), nil, consumer) != nil {
		return // try again at the next check
	}
	r.mu.Lock()
	// The answer includes the messages that were on their way. One more may be unacked because its ack is in flight.
	ourUnacked := max(1, len(r.cursor.unacked.unhandled), unhandledBefore+r.deliveries-deliveriesBefore)
	othersRequest := consumer.Requests > 1
	othersReceived := consumer.Unacked > ourUnacked || consumer.Delivered.Stream > r.cursor.lastSeq
	isSoleReader := !othersRequest && !othersReceived
	r.soleReaderChecks++
	if !isSoleReader {
		r.soleReaderChecks = 0
	}
	n := consumer.Config.MaxAckPending
	switch {
	case !isSoleReader:
		n = 1
	case r.soleReaderChecks > 1: // one check is not enough: every 5 s, another program has no open request for a moment
		n = r.maxAckPending
	}
	r.isPrefetching = r.isPrefetching || n > 1
	r.mu.Unlock()
	if n == consumer.Config.MaxAckPending {
		return
	}
	err := r.setMaxAckPending(ctx, caller, stream, consumer, n)
	for n > 1 && jsapi.Is(err, jsapi.ErrAckPending) {
		// The server or the account has a lower limit. The error does not contain it.
		n /= 2
		r.mu.Lock()
		r.maxAckPending = n
		r.mu.Unlock()
		err = r.setMaxAckPending(ctx, caller, stream, consumer, n)
	}
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.soleReaderChecks = 0
	}
}

// createConsumer creates a consumer: a durable one with explicit acks, or one in memory without acks.
func (r *replay) createConsumer(ctx context.Context, caller apiCaller, stream *jsapi.Stream, c jsapi.ConsumerConfig) (*jsapi.Consumer, error) {
	c.Filter, c.ReplayPolicy = r.sub.subject, jsapi.ReplayInstant
	if r.opts.isDurable {
		c.Name, c.Durable, c.AckPolicy = r.opts.durable, r.opts.durable, jsapi.AckExplicit
		c.AckWait, c.MaxAckPending, c.MaxDeliver = ackWait, 1, -1
		if stream.Config.Retention == jsapi.WorkQueue {
			c.DeliverPolicy, c.StartSeq, c.StartTime = jsapi.DeliverAll, 0, nil // the only policy for a work queue
		}
	} else {
		c.AckPolicy = jsapi.AckNone
		c.InactiveThreshold, c.Replicas, c.Memory = consumerInactive, 1, true
	}
	made := new(jsapi.Consumer)
	c = c.Within(&stream.Config)
	var names []string // of the attempts for a consumer that is not durable
	err := r.requestEach(ctx, caller, func() (string, any) {
		if !r.opts.isDurable { // a cluster may have assigned the last name to a dead server
			c.Name = "vigil-" + rand.Text()
			names = append(names, c.Name)
		}
		return jsapi.CreateConsumer(stream.Config.Name, c.Name, c.Filter), jsapi.Create{Stream: stream.Config.Name, Config: c}
	}, made)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if name != made.Name {
			r.deleteConsumer(stream.Config.Name, name)
		}
	}
	return made, nil
}
