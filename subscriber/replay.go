package subscriber

import (
	"context"
	"sync"
	"time"

	"vigil/internal/client"
	"vigil/internal/jsapi"
	"vigil/subscriber/internal/jsclient"
)

// Limits and times of a subscription with Replay.
const (
	// replayWindow and replayBytes limit the queue of the subscription, in messages and bytes. In
	// addition, up to half of these limits may be in flight.
	replayWindow = 4096
	replayBytes  = 16 << 20

	// pullExpiry is how long a pull request stays open.
	pullExpiry = 30 * time.Second
	// durablePullExpiry is the same for a durable consumer. Programs count the open requests of
	// such a consumer to detect each other, so a request from a lost connection must expire soon.
	durablePullExpiry = 5 * time.Second
	// serverStopTime is how long to wait after a server has announced its shutdown.
	serverStopTime = time.Second

	// subscribeTimeout is how long Subscribe tries again. It is so long because the JetStream API
	// does not answer for up to 9 s while a cluster elects a leader.
	subscribeTimeout = 10 * time.Second
	// subscribeWait is the wait between these attempts. It does not grow, since the caller waits.
	subscribeWait = 250 * time.Millisecond
	// minHeartbeat limits the load from the idle heartbeats of a consumer.
	minHeartbeat = 250 * time.Millisecond
	// The waits between attempts to create a consumer grow from minReplayWait to maxReplayWait.
	minReplayWait = 50 * time.Millisecond
	maxReplayWait = 2 * time.Second
)

// replay reads a stream for a subscription with the option Replay. It creates a consumer that
// delivers to an inbox of the subscription, and requests as many messages as fit into the queue.
// After any error, gap or lost connection it creates another consumer, which continues after the
// last message. It does the same if the consumer is silent for too long. The queue has space for
// all requested messages, so the subscription never drops any.
//
//	queue ◄─ cursor ◄─ inbox ◄── its own consumer ◄── stream
//	  │        └─ after a gap, a lost connection or silence: creates another consumer
//	  └─ has space: requests more
//
// Without Durable, only the cursor remembers the position in the stream. With Durable, the broker
// does.
//
// Four goroutines use a replay:
//
//	run                      starts consumers (replay_consumer.go), and a readLoop for each
//	that of sideChecks       makes the requests of streamChecks while a readLoop runs
//	the connection's reader  passes in the messages to the inbox (replay_receive.go)
//	the program's loop       acks the messages of a durable consumer (replay_acks.go)
//
// The parts that decide have no I/O, and do not call each other. They share one lock, because a
// delivery changes several of them at once. replay is the jsclient.Host of its API requests.
type replay struct {
	// Fixed after construction.
	sub        *Subscription
	client     *client.Client
	api        *jsclient.Client
	source     jsclient.Source
	opts       replayOptions
	connSignal *connSignal
	ctx        context.Context
	cancel     context.CancelFunc
	wake       chan struct{} // holds a token when the readLoop must act on a change

	mu sync.Mutex

	// Guarded by mu.
	stream     string         // name of the stream, empty while unknown
	deliveries int            // counts the deliveries of all consumers
	cursor     cursor         // which messages are new
	health     consumerHealth // whether the consumer can be used
	pulls      pullSizer      // how much to request
	prefetch   prefetch       // how many messages may be unacked
	redelivery redelivery     // how long the queue waits for unacked messages
}

func newReplay(sub *Subscription, s *Subscriber) *replay {
	opts := *sub.opts.replay
	r := &replay{
		sub:        sub,
		client:     s.client,
		opts:       opts,
		connSignal: s.startConnSignal(),
		wake:       make(chan struct{}, 1),
		cursor:     cursor{durable: opts.isDurable, start: opts.start},
		pulls:      pullSizer{wanted: wantedPull(&sub.opts, s.cfg.Heartbeat.Bound())},
	}
	r.api = jsclient.New(s.client, r, s.cfg.InboxPrefix, opts.domain)
	r.source = jsclient.Source{
		Client:  r.api,
		Subject: sub.subject,
		Stream:  opts.stream,
		Durable: opts.durable,
	}
	r.ctx, r.cancel = context.WithCancel(s.ctx)
	return r
}

// wantedPull returns the pull request for a consumer without limits.
func wantedPull(o *options, detectionTime time.Duration) jsapi.Pull {
	pull := jsapi.Pull{
		Batch:    o.maxPending,
		MaxBytes: o.maxBytes / 2, // a request is sent when half of the queue is free
		Expires:  pullExpiry,
	}
	if o.replay.isDurable {
		pull.Expires = durablePullExpiry
	}
	// With half of the connection's detection time, a silent consumer is detected about as soon as
	// a dead broker. Two heartbeats must arrive before the request expires.
	pull.Heartbeat = min(max(detectionTime/2, minHeartbeat), pull.Expires/3)
	return pull
}

// start creates the first consumer while Subscribe waits. Without a connection, or if it is lost
// meanwhile, run does it later.
func (r *replay) start() error {
	began := time.Now()
	ctx, cancel := r.whileReading(subscribeTimeout)
	defer cancel()
	connected, lost := r.connSignal.channels()
	if !isClosed(connected) {
		if !r.client.Connected() {
			return nil
		}
		select { // connected is closed when the EventConnected or EventResumed arrives
		case <-connected:
		case <-ctx.Done():
		}
	}
	var errs errorFilter
	for {
		err := r.startConsumer(ctx, r.newCaller(lost, &errs, subscribeTimeout))
		switch {
		case err == nil:
			return nil
		case isClosed(lost) && r.ctx.Err() == nil: // after a loss, run creates the consumer
			return nil
		case !isTemporary(err) || ctx.Err() != nil || time.Since(began) >= subscribeTimeout:
			r.api.MarkReachable()
			return err
		}
		r.report(err, &errs)
		r.pause(subscribeWait, lost)
	}
}

// run is the goroutine of the subscription. It creates consumers and reads from them until the
// subscription ends.
func (r *replay) run() {
	defer r.cleanUp()
	defer r.api.MarkReachable()
	checks := &streamChecks{replay: r}
	wait := minReplayWait
	errs := errorFilter{}
	var connected, lost <-chan struct{}
	for {
		if isClosed(lost) {
			r.handleLoss()
		}
		connected, lost = r.connSignal.channels()
		select {
		case <-connected:
		case <-r.sub.queue.finished:
			return
		case <-r.ctx.Done():
			return
		}
		var err error
		if !r.isReading() {
			if r.sub.queue.closed() { // the inbox gets no more answers
				select {
				case <-r.sub.queue.finished:
				case <-r.ctx.Done():
				}
				return
			}
			err = r.startConsumer(r.ctx, r.newCaller(lost, &errs, maxRequestTime))
		}
		began := time.Now()
		lasted := false // the consumer has worked for some seconds
		if err == nil {
			loop := readLoop{replay: r, checks: checks}
			err = loop.run(lost)
			if r.hasWorked() {
				errs.restart()
				lasted = time.Since(began) >= reportErrorAfter
			}
		}
		if lasted {
			wait = minReplayWait
			errs = errorFilter{}
		}
		switch {
		case r.ctx.Err() != nil || r.sub.queue.isFinished():
			return
		case isClosed(lost):
			continue
		}
		isReported := false
		isServerStopping := false
		if err != nil {
			isReported = r.report(err, &errs)
		} else {
			isServerStopping = r.takeServerStopping()
		}
		if isServerStopping {
			r.pause(serverStopTime, lost)
			continue
		}
		if lasted && !isReported {
			continue
		}
		r.pause(wait, lost)
		wait = min(2*wait, maxReplayWait)
	}
}

// report emits an event for err and passes it to the loops, as far as errs allows. It reports
// whether it did either.
func (r *replay) report(err error, errs *errorFilter) bool {
	now := time.Now()
	emit, passOn := errs.filter(err, r.HasPosition(), now)
	if passOn {
		r.sub.queue.setLoopErr(err)
	}
	if emit {
		r.client.Emit(Event{Kind: EventReplayFailed, At: now, Subject: r.sub.subject, Err: err})
	}
	return emit || passOn
}

// pause waits before the next attempt, or until the connection is lost.
func (r *replay) pause(d time.Duration, lost <-chan struct{}) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-lost:
	case <-r.ctx.Done():
	}
}

// takeServerStopping reports whether the server has announced its shutdown, and resets this.
func (r *replay) takeServerStopping() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	stopping := r.health.serverStopping
	r.health.serverStopping = false
	return stopping
}

// hasWorked reports whether the last consumer has delivered, or accepted a request.
func (r *replay) hasWorked() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.health.proof == currentWorked
}

// HasPosition reports whether the subscription has a position in a stream.
func (r *replay) HasPosition() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cursor.hasPosition()
}

// isReading reports whether there is a consumer that can be used.
func (r *replay) isReading() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cursor.consumer != "" && !r.health.hasEnded
}

// StreamName returns the name of the stream, or an empty string while it is unknown.
func (r *replay) StreamName() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stream
}

// AddRoundTrip records the time that an API request took.
func (r *replay) AddRoundTrip(took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pulls.window.addRoundTrip(took)
}

// maxRequestTime is how long one request is repeated without any answer. Its caller then starts
// again with fresh data.
const maxRequestTime = time.Minute

// newCaller returns a Caller that waits for up to limit, and meanwhile reports the missing answer
// through errs.
func (r *replay) newCaller(
	lost <-chan struct{}, errs *errorFilter, limit time.Duration,
) jsclient.Caller {
	return jsclient.Caller{Lost: lost, KeepsWaiting: func(waited time.Duration) bool {
		if waited >= limit || r.sub.queue.closed() { // after Unsubscribe, the inbox gets no answers
			return false
		}
		r.report(&replayError{r.sub.subject, jsclient.ErrNoAnswer}, errs)
		return true
	}}
}

// whileReading returns a context that ends with the cause jsclient.ErrNoAnswer when the
// connection's reader has read nothing for d. A subscription with Block may hold the reader until
// the caller of Subscribe reads its messages.
func (r *replay) whileReading(d time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(r.ctx)
	// Ends with ctx. Nothing waits for it.
	go func() {
		for left := d; left > 0; left = min(d, d-time.Since(r.client.Status().LastHeard)) {
			select {
			case <-time.After(left):
			case <-ctx.Done():
				return
			}
		}
		cancel(jsclient.ErrNoAnswer)
	}()
	return ctx, func() { cancel(nil) }
}

// handleUnsubscribe is called when the subscription ends. Messages in the queue are still handled.
func (r *replay) handleUnsubscribe() {
	if !r.opts.isDurable {
		r.cancel() // with a durable consumer, run continues until the current message was handled
	}
}

// ackTimeout limits how long Close waits until the broker has the last acks, and the requests to delete consumers.
const ackTimeout = 250 * time.Millisecond

// cleanUp deletes the consumer. A durable consumer stays; its unhandled messages are released for
// other programs.
func (r *replay) cleanUp() {
	if r.opts.isDurable && r.client.Connected() {
		r.stopReading(time.Now())
		_ = r.client.SendUnsub(r.sub.sid)
		ctx, cancel := context.WithTimeout(context.Background(), ackTimeout)
		defer cancel()
		_ = r.client.Barrier(ctx) // wait for messages in flight: they must be released, too
	}
	r.mu.Lock()
	stream := r.stream
	consumer := r.cursor.consumer
	r.cursor.unacked.release(0) // all of them
	released := r.cursor.unacked.takeNaks()
	r.mu.Unlock()
	// Unsubscribe before the naks, so that the messages are not delivered here again.
	_ = r.client.Unsubscribe(r.sub.sid, 0)
	if !r.client.Connected() || consumer == "" {
		return
	}
	if !r.opts.isDurable {
		r.api.DeleteConsumer(stream, consumer)
	}
	// With naks, other programs get the messages at once, and not after ack_wait.
	_ = r.api.PublishAll(ackNak, released...)
}
