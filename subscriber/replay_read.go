package subscriber

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"vigil/internal/jsapi"
	"vigil/internal/wire"
)

// receive is called by the connection's reader for each message to the inbox: deliveries, status messages and answers
// of the API.
func (r *replay) receive(op *wire.Op) {
	if d, ok := jsapi.ParseDelivery(op.Reply); ok {
		r.handleDelivery(op, &d)
		return
	}
	token, ok := bytes.CutPrefix(op.Subject, []byte(r.inbox))
	if !ok || len(token) == 0 {
		return
	}
	if token[0] == apiToken[0] {
		number, err := strconv.ParseUint(string(token[1:]), 10, 64)
		if err != nil {
			return
		}
		a := apiAnswer{number: number, data: bytes.Clone(op.Payload())}
		if len(a.data) == 0 { // "no responders" has no payload
			a.err = errNoJetStream
			if r.hasPosition() { // JetStream has answered before
				a.err = jsapi.ErrAway
			}
		}
		r.answerRequest(a)
		return
	}
	r.handleStatus(op)
}

// handleDelivery passes a delivery to the cursor, and queues the message if it is new. It wakes the goroutine of read
// if there is something to do.
func (r *replay) handleDelivery(op *wire.Op, d *jsapi.Delivery) {
	r.mu.Lock()
	r.isActive = true
	awaitedBefore := r.cursor.awaited
	reply := ""
	if r.opts.isDurable {
		if r.needsConsumer {
			// Nak the message: when we read again, the broker delivers it again, in the right order. Count the
			// delivery, or consumerConfig would conclude from its number that another program has received a message.
			r.cursor.unacked.nak(d, string(op.Reply))
			r.cursor.nextDelivery = max(r.cursor.nextDelivery, d.ConsumerSeq+1)
			r.mu.Unlock()
			return
		}
		reply = string(op.Reply)
	}
	kind := r.cursor.handleDelivery(d, reply)
	if kind != staleDelivery {
		r.markWorking()
		size := len(op.Subject) + len(op.Reply) + len(op.Content) - len("\r\n")
		r.cursor.countBytes(size)
		r.window.received += size
		r.deliveries++
	}
	low := r.lowWater()
	// Request more when the number of awaited messages falls to lowWater or to 0, but not for each delivery between.
	needsRequest := r.cursor.awaited == 0 || awaitedBefore > low && r.cursor.awaited <= low
	hasCaughtUp := r.cursor.reportsCatchUp && r.cursor.backlog == 0
	wake := needsRequest || hasCaughtUp || len(r.cursor.unacked.toAck) > 0
	if kind == outOfSync {
		r.needsConsumer, wake = true, true
	}
	if r.awaitsRedelivery && d.Times == 1 {
		r.hasNewMessage, wake = true, true // so all older ones have arrived
	}
	r.mu.Unlock()
	if kind == newDelivery {
		r.sub.receive(op)
	}
	if wake {
		signal(r.wake)
	}
}

// handleStatus handles a status message of the consumer.
func (r *replay) handleStatus(op *wire.Op) {
	if op.HeaderLen == 0 {
		return
	}
	s, err := jsapi.ParseStatus(op.Header())
	if err != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if string(op.Subject) != r.inbox+pullToken+strconv.FormatUint(r.generation, 10) {
		return // from an earlier consumer
	}
	r.isActive = true
	if s.Kind == jsapi.TooBig && r.cursor.received == 0 {
		r.isNextLarge = true
	}
	if r.cursor.handleStatus(&s) {
		r.markWorking()
	} else {
		r.needsConsumer, r.serverStopping = true, s.Kind == jsapi.Leaving
		if s.Kind != jsapi.Leaving && s.Kind != jsapi.Idle {
			r.consumerErr = refusedPullError(r.cursor.consumer, &s, r.hasEverWorked)
		}
	}
	if r.needsConsumer || s.Kind != jsapi.Idle {
		signal(r.wake)
	}
}

// markWorking records that the consumer delivers or accepts requests. If the program's loop over the messages has not
// returned an earlier error yet, that error is removed. The caller holds mu.
func (r *replay) markWorking() {
	if !r.consumerWorks {
		r.consumerWorks, r.hasEverWorked = true, true
		r.sub.queue.setLoopErr(nil)
	}
}

// read sends pull requests until another consumer is needed. For a durable consumer, it also sends naks, in-progress
// messages and repeated acks. It returns the reason why the consumer cannot be used any more, if that must be reported.
func (r *replay) read(lost <-chan struct{}) error {
	check := time.NewTicker(r.heartbeat / 2)
	defer check.Stop()
	var lostAt time.Time // zero unless a loss ends read
	defer func() { r.stopReading(cmp.Or(lostAt, time.Now())) }()
	var progress <-chan time.Time
	if r.opts.isDurable {
		ticker := time.NewTicker(r.progressInterval())
		defer ticker.Stop()
		progress = ticker.C
	}
	var side sideChecks
	defer side.stop()
	checks := func(ctx context.Context) {
		_, lost := r.connSignal.channels()
		caller := r.newCaller(lost, &r.idleErrs, maxRequestTime)
		r.checkSkipped(ctx, caller)
		r.adjustPrefetch(ctx, caller)
		r.checkReachable(ctx, caller)
	}
	var silence, redelivery silenceTimeout // for any data of the consumer, and for messages that it delivers again
	defer silence.stop()
	defer redelivery.stop()
	isCheckDue := true // true in the first round, and after each tick of check
	for {
		if isCheckDue || r.canEndRedelivery() {
			r.checkRedelivery(&redelivery, false)
		}
		r.emitCaughtUp(isCheckDue)
		isCheckDue = false
		r.resendAcks()
		if !r.isReading() {
			return r.consumerError()
		}
		r.requestMore()
		r.sendNaks()
		select {
		case <-r.wake:
		case <-r.sub.queue.space:
		case <-lost:
			now := time.Now()
			var isKept bool
			if lost, isKept = r.awaitSameConnection(); isKept {
				continue
			}
			lostAt = now
			r.restartConsumer()
			return nil
		case <-r.sub.queue.finished:
			return nil
		case <-r.ctx.Done():
			return nil
		case <-check.C:
			isCheckDue = true
			side.start(r.ctx, checks)
			if r.wasActive() {
				silence.stop()
			} else {
				silence.start(r, 2*r.heartbeat)
			}
		case <-redelivery.done():
			isOverdue := redelivery.finish()
			r.checkRedelivery(&redelivery, isOverdue)
		case <-silence.done():
			isOverdue := silence.finish()
			if isOverdue && !r.wasActive() { // two heartbeats are missing
				r.restartConsumer()
				if r.hasWorked() {
					return nil
				}
				return &replayError{r.sub.subject, errNoConsumerAnswer}
			}
		case <-progress:
			r.sendInProgress()
		}
	}
}

// checkSkipped counts the messages that the stream has dropped before we received them. It requests the stream's first
// sequence, but only if the deliveries have skipped sequences. Skipped messages before the first sequence were dropped.
func (r *replay) checkSkipped(ctx context.Context, caller apiCaller) {
	r.mu.Lock()
	hasSkipped, name := r.cursor.skipped > 0, r.stream
	r.mu.Unlock()
	if !hasSkipped {
		return
	}
	var stream jsapi.Stream
	if r.request(ctx, caller, jsapi.StreamInfoOf(name), nil, &stream) != nil {
		return // try again at the next check
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cursor.resolveSkipped(stream.State.FirstSeq)
}

// errNoConsumerAnswer is the error if a consumer does not answer pull requests. nats-server does not answer one with a
// heartbeat if the consumer has max_waiting open requests already.
var errNoConsumerAnswer = errors.New("the consumer does not answer requests for messages; other programs may have used up its limit of open requests (max_waiting)")

// progressInterval returns the interval between in-progress messages.
func (r *replay) progressInterval() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return max(r.ackWait/3, minProgressInterval)
}

// minProgressInterval is a lower limit, for a consumer that another program has created with a short ack_wait.
const minProgressInterval = 50 * time.Millisecond

// consumerError returns the reason why the consumer cannot be used any more, or nil.
func (r *replay) consumerError() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.consumerErr == nil {
		return nil
	}
	return &replayError{r.sub.subject, r.consumerErr}
}

// sendNaks sends naks for the messages that we released, so that they are delivered again. Call it after requestMore:
// without an open pull request, the broker may deliver them in a different order.
func (r *replay) sendNaks() {
	r.mu.Lock()
	released := r.cursor.unacked.takeNaks()
	r.mu.Unlock()
	_ = r.publishAll(ackNak, released...) // without its nak, a message is delivered again after ackWait
}

// checkRedelivery is called while the queue waits for the redelivery of messages: see msgQueue.holdForRedelivery. It
// ends the wait if a message was delivered for the first time. If no more have arrived since the last call, it starts
// timeout, and ends the wait when that isOverdue. The missing messages may have gone to other programs, or the stream has
// dropped them.
func (r *replay) checkRedelivery(timeout *silenceTimeout, isOverdue bool) {
	arrived := r.sub.queue.countRedelivered()
	r.mu.Lock()
	hasStalled := r.awaitsRedelivery && arrived > 0 && arrived == r.redelivered
	isDone := hasStalled && isOverdue || r.awaitsRedelivery && r.hasNewMessage
	r.redelivered = arrived
	if isDone {
		r.awaitsRedelivery = false
	}
	r.mu.Unlock()
	if hasStalled && !isDone {
		timeout.start(r, 0) // only for the messages that are on their way
	} else {
		timeout.stop()
	}
	if isDone {
		r.sub.queue.holdForRedelivery(0)
	}
}

// canEndRedelivery reports whether checkRedelivery can end the wait now: a message was delivered for the first time.
func (r *replay) canEndRedelivery() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.awaitsRedelivery && r.hasNewMessage
}

// stopReading is called when read ends. If the connection is lost, it releases the prefetched messages of a durable
// consumer: we must not handle them, since the broker will soon deliver them again, to another program or to us.
// at is when the in-progress messages have ended.
func (r *replay) stopReading(at time.Time) {
	lost := !r.isConnected()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.needsConsumer, r.stoppedAt = true, at
	if lost {
		r.cursor.releasePrefetched()
	}
}

// lowWater returns the number of awaited messages at or below which requestMore sends another request. For a durable
// consumer it is 0, so that each program has only one open request. Programs that share the consumer detect each other
// by the number of open requests.
func (r *replay) lowWater() int {
	if r.opts.isDurable {
		return 0
	}
	return r.pullRequest.Batch / 2
}

// restartConsumer makes run create another consumer.
func (r *replay) restartConsumer() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.needsConsumer = true
}

// isConnected reports whether the connection on which the consumer delivers still exists.
func (r *replay) isConnected() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.client.Connected() && r.client.Stats().Connections == r.consumerConn
}

// wasActive reports whether data from the consumer has arrived since the last call, or no request was open.
func (r *replay) wasActive() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	heard := r.isActive || r.cursor.awaited == 0
	r.isActive = false
	return heard
}

// requestMore sends a pull request if half of the queue is free, and at most lowWater messages are awaited.
func (r *replay) requestMore() {
	if !r.sub.queue.hasSpace() {
		return
	}
	r.mu.Lock()
	c := &r.cursor
	now := time.Now()
	// If a message took ackWait to arrive, the broker would answer the next request with a copy. So its ack goes first.
	isAckDue := r.opts.isDurable && r.wasLarge && len(c.unacked.unhandled) > 0 && now.Sub(r.window.requestedAt) >= r.ackWait
	if c.awaited > r.lowWater() || isAckDue {
		r.mu.Unlock()
		return
	}
	pull := r.pullRequest
	pull.Batch -= c.awaited
	pull.MaxBytes, r.wasLarge = r.window.next(pull.MaxBytes, now), r.isNextLarge
	if r.isNextLarge { // request only this message, without a limit on its size
		pull.Batch, pull.MaxBytes, r.isNextLarge = 1, 0, false
	}
	c.addRequest(&pull)
	subject, reply := r.apiSubject(jsapi.Next(r.stream, c.consumer)), r.inbox+pullToken+strconv.FormatUint(r.generation, 10)
	r.mu.Unlock()
	body, err := json.Marshal(pull)
	if err == nil {
		err = r.client.Publish(r.ctx, subject, reply, nil, body)
	}
	if err != nil {
		r.restartConsumer()
		signal(r.wake)
	}
}

var errStreamRecreated = errors.New("the stream was deleted and created again; messages that only the old stream had are lost")

// emitCaughtUp emits an EventCaughtUp if there is something to report. For isCheckDue, see cursor.takeReport.
func (r *replay) emitCaughtUp(isCheckDue bool) {
	r.mu.Lock()
	report, ok := r.cursor.takeReport(isCheckDue)
	r.mu.Unlock()
	if !ok {
		return
	}
	e := Event{Kind: EventCaughtUp, At: time.Now(), Subject: r.sub.subject, Late: report.late, Dropped: Tally{Messages: report.dropped}}
	if report.recreated {
		e.Err = errStreamRecreated
	}
	r.client.Emit(e)
}

// startMessage is called when the program's loop takes a message of a durable consumer. If it returns false, skip the
// message: it was released, or was delivered twice.
func (r *replay) startMessage(d *jsapi.Delivery) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cursor.unacked.start(d)
}

// finishMessage acks the current message of a durable consumer. It is called when the program's loop asks for the next
// one.
func (r *replay) finishMessage() {
	r.mu.Lock()
	reply, isPrefetching := r.cursor.unacked.finish(), r.isPrefetching
	r.mu.Unlock()
	if reply == "" {
		return
	}
	if r.publishAll(ackDone, reply) != nil {
		r.mu.Lock()
		r.cursor.unacked.toAck = append(r.cursor.unacked.toAck, reply)
		r.mu.Unlock()
		signal(r.wake)
	}
	if isPrefetching {
		// The loop may handle the next message at once. If the program is killed then, this message must not be
		// delivered again. So its ack must be in the kernel first.
		r.client.AwaitWritten(r.ctx)
	}
}

// The payloads of JetStream's acknowledgements.
var (
	ackDone       = []byte("+ACK")
	ackInProgress = []byte("+WPI")
	ackNak        = []byte("-NAK")
)

// resendAcks sends acks again for handled messages that the broker has delivered again.
func (r *replay) resendAcks() {
	r.mu.Lock()
	toAck := r.cursor.unacked.toAck
	r.cursor.unacked.toAck = nil
	r.mu.Unlock()
	_ = r.publishAll(ackDone, toAck...) // without its ack, a message is delivered again, and acked then
}

// sendInProgress sends an in-progress message for each unacked message. So the broker does not deliver it to another
// program after ackWait.
func (r *replay) sendInProgress() {
	r.mu.Lock()
	replies := ackSubjects(r.cursor.unacked.unhandled)
	r.mu.Unlock()
	_ = r.publishAll(ackInProgress, replies...) // repeated at the next tick
}

// handleUnsubscribe is called when the subscription ends. Messages in the queue are still handled.
func (r *replay) handleUnsubscribe() {
	if !r.opts.isDurable {
		r.cancel() // with a durable consumer, run continues until the current message was handled
	}
}

// cleanUp deletes the consumer. A durable consumer stays; its unhandled messages are released for other programs.
func (r *replay) cleanUp() {
	if r.opts.isDurable && r.client.Connected() {
		r.stopReading(time.Now())
		_ = r.client.SendUnsub(r.sub.sid)
		ctx, cancel := context.WithTimeout(context.Background(), ackTimeout)
		defer cancel()
		_ = r.client.Barrier(ctx) // wait for messages in flight: they must be released, too
	}
	r.mu.Lock()
	stream, consumer := r.stream, r.cursor.consumer
	r.cursor.unacked.release(0) // all of them
	released := r.cursor.unacked.takeNaks()
	r.mu.Unlock()
	_ = r.client.Unsubscribe(r.sub.sid, 0) // before the naks, so that the messages are not delivered here again
	if !r.client.Connected() || consumer == "" {
		return
	}
	if !r.opts.isDurable {
		r.deleteConsumer(stream, consumer)
	}
	_ = r.publishAll(ackNak, released...) // so that other programs get them at once, and not after ackWait
}

// isClosed reports whether ch is closed.
func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// awaitSameConnection waits for the end of a loss, and reports whether the consumer's connection works again. Its
// messages then continue to arrive, and a new consumer would send them a second time. lost is for the next loss.
//
// It does not wait while a durable consumer has prefetched messages. The program must not handle them without a
// connection, because the broker soon delivers them to another program.
func (r *replay) awaitSameConnection() (lost <-chan struct{}, isKept bool) {
	connected, lost := r.connSignal.channels() // before the check, so that no later loss is missed
	if r.client.Connected() || r.hasPrefetched() {
		return lost, r.isConnected()
	}
	select {
	case <-connected:
	case <-r.sub.queue.finished:
	case <-r.ctx.Done():
	}
	return lost, r.isConnected()
}

// hasPrefetched reports whether messages of a durable consumer wait after the current one.
func (r *replay) hasPrefetched() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.cursor.unacked.unhandled) > 1
}
