package subscriber

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"vigil/internal/client"
	"vigil/internal/jsapi"
)

// Limits and times of a subscription with Replay.
const (
	// replayWindow and replayBytes limit the queue of the subscription, in messages and bytes. In addition, up to
	// half of these limits may be in flight.
	replayWindow = 4096
	replayBytes  = 16 << 20

	// pullExpiry is how long a pull request stays open.
	pullExpiry = 30 * time.Second
	// durablePullExpiry is the same for a durable consumer. Programs count the open requests of such a consumer to
	// detect each other, so a request from a lost connection must expire soon.
	durablePullExpiry = 5 * time.Second
	// serverStopTime is how long to wait after a server has announced its shutdown.
	serverStopTime = time.Second
	// consumerInactive is how long the broker keeps a consumer without requests.
	consumerInactive = time.Minute
	// ackWait is how long a durable consumer waits for an ack or an in-progress message before it delivers a message
	// to another program. We send in-progress messages three times as often.
	ackWait = 5 * time.Second
	// reservedAfterLoss is how long our unacked messages are still reserved for us after we have detected a lost
	// connection. The broker delivers them to another program 5 s (ackWait) after the last in-progress message. That
	// message was sent up to 1.7 s before the connection failed, and the detection took up to 2 s. So at least 1.3 s
	// remain.
	reservedAfterLoss = time.Second

	// subscribeTimeout is how long Subscribe tries again. It is so long because the JetStream API does not answer for
	// up to 9 s while a cluster elects a leader. apiTimeout is the time after which a request to the API is sent
	// again, without the time on the link. A late answer raises it, up to maxAPITimeout.
	subscribeTimeout = 10 * time.Second
	apiTimeout       = 2 * time.Second
	maxAPITimeout    = 16 * time.Second
	// publishTimeout limits the wait for space in the send queue, for messages that need no answer.
	publishTimeout = time.Second
	// The waits between attempts to create a consumer grow from minReplayWait to maxReplayWait.
	minReplayWait = 50 * time.Millisecond
	maxReplayWait = 2 * time.Second
)

// replay reads a stream for a subscription with the option Replay. It creates a consumer that delivers to an inbox of
// the subscription, and requests as many messages as fit into the queue. After any error, gap or lost connection it
// creates another consumer, which continues after the last message. It does the same if the consumer is silent for too
// long. The queue has space for all requested messages, so the subscription never drops any.
//
//	queue ◄─ cursor ◄─ inbox ◄── its own consumer ◄── stream
//	  │        └─ after a gap, a lost connection or silence: creates another consumer
//	  └─ has space: requests more
//
// Without Durable, only the cursor remembers the position in the stream. With Durable, the broker does.
//
// run creates the consumers and sends the requests, except those of sideChecks. The connection's reader calls receive.
type replay struct {
	// Fixed after construction.
	sub         *Subscription
	client      *client.Client
	opts        replayOptions
	connSignal  *connSignal
	inbox       string        // prefix of the reply subjects, with a dot at the end
	heartbeat   time.Duration // interval of the idle heartbeats that the consumer sends
	defaultPull jsapi.Pull    // a pull request for a consumer without limits
	ctx         context.Context
	cancel      context.CancelFunc
	wake        chan struct{} // holds a token when read must act on a change

	idleErrs errorFilter // owned by sideChecks

	mu sync.Mutex

	// Guarded by mu.
	cursor         cursor
	stream         string        // name of the stream, empty while unknown
	pullRequest    jsapi.Pull    // defaultPull, lowered to the limits of the consumer
	ackWait        time.Duration // of the durable consumer
	maxAckPending  int           // how many messages a durable consumer may prefetch for us
	needsConsumer  bool          // create another consumer
	serverStopping bool          // the reason for needsConsumer is the shutdown of the server
	isNextLarge    bool          // the next message is larger than max_bytes of the last request
	isActive       bool          // data from the consumer has arrived since the last call of wasActive
	consumerWorks  bool          // the consumer has delivered, or accepted a request
	hasEverWorked  bool          // consumerWorks was true for this consumer or an earlier one
	consumerErr    error         // why the consumer cannot be used any more, if that must be reported
	inboxErr       error         // set if the broker does not allow our subscription to the inbox
	inboxErrConn   int64         // the number of the connection on which inboxErr was set
	consumerConn   int64         // the number of the connection on which the consumer delivers
	generation     uint64        // number of the consumer; part of the reply subject of pull requests
	lastRequest    uint64        // number of the latest attempt of an API request
	openRequest    *apiRequest   // nil if no request waits for an answer
	apiTimeout     time.Duration // for the first attempt of the next API request
	isAway         bool          // markAway was called, and markReachable not yet

	window     pullWindow
	deliveries int  // counts the deliveries of all consumers
	wasLarge   bool // the last pull request was for one large message
	idle       idleState

	awaitsRedelivery bool      // sub.queue waits for messages that are delivered again: see holdForRedelivery
	redelivered      int       // how many of them had arrived at the last check
	hasNewMessage    bool      // a message was delivered for the first time, so all older ones have arrived
	isPrefetching    bool      // we have set max_ack_pending of the durable consumer above 1
	stoppedAt        time.Time // when we last stopped reading
	soleReaderChecks int       // consecutive checks without another program that reads from the consumer
}

// apiAnswer is the answer to an API request, or the error in place of one.
type apiAnswer struct {
	number uint64 // of the attempt
	data   []byte
	err    error
}

func newReplay(sub *Subscription, s *Subscriber) *replay {
	r := &replay{
		sub: sub, client: s.client, opts: *sub.opts.replay, connSignal: s.startConnSignal(),
		inbox:       s.cfg.InboxPrefix + "." + rand.Text() + ".",
		defaultPull: jsapi.Pull{Batch: sub.opts.maxPending, MaxBytes: sub.opts.maxBytes / 2, Expires: pullExpiry},
		apiTimeout:  apiTimeout,
		wake:        make(chan struct{}, 1),
		cursor:      cursor{durable: sub.opts.replay.isDurable, start: sub.opts.replay.start},
	}
	if r.opts.isDurable {
		r.defaultPull.Expires = durablePullExpiry
	}
	// With half of the connection's detection time, a silent consumer is detected about as soon as a dead broker.
	r.heartbeat = min(max(s.cfg.Heartbeat.Bound()/2, 250*time.Millisecond), r.defaultPull.Expires/3)
	r.defaultPull.Heartbeat = r.heartbeat
	r.ctx, r.cancel = context.WithCancel(s.ctx)
	return r
}

// start creates the first consumer while Subscribe waits. Without a connection, or if it is lost meanwhile, run does
// it later.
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
		case err == nil, isClosed(lost) && r.ctx.Err() == nil: // after a loss, run creates the consumer
			return nil
		case !isTemporary(err) || ctx.Err() != nil || time.Since(began) >= subscribeTimeout:
			r.markReachable()
			return err
		}
		r.report(err, &errs)
		r.pause(maxReplayWait/8, lost)
	}
}

// run is the goroutine of the subscription. It creates consumers and reads from them until the subscription ends.
func (r *replay) run() {
	defer r.cleanUp()
	defer r.markReachable()
	wait, errs := minReplayWait, errorFilter{}
	for {
		connected, lost := r.connSignal.channels()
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
		began, lasted := time.Now(), false // lasted: the consumer has worked for some seconds
		if err == nil {
			err = r.read(lost)
			if r.hasWorked() {
				errs.restart()
				lasted = time.Since(began) >= reportErrorAfter
			}
		}
		if lasted {
			wait, errs = minReplayWait, errorFilter{}
		}
		switch {
		case r.ctx.Err() != nil || r.sub.queue.isFinished():
			return
		case isClosed(lost):
			continue
		case err == nil && r.takeServerStopping():
			r.pause(serverStopTime, lost)
			continue
		case err != nil && r.report(err, &errs):
		case lasted:
			continue
		}
		r.pause(wait, lost)
		wait = min(2*wait, maxReplayWait)
	}
}

// report emits an event for err and passes it to the loops, as far as errs allows. It reports whether it did either.
func (r *replay) report(err error, errs *errorFilter) bool {
	now := time.Now()
	emit, passOn := errs.filter(err, r.hasPosition(), now)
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
	stopping := r.serverStopping
	r.serverStopping = false
	return stopping
}

// hasWorked reports whether the last consumer has delivered, or accepted a request.
func (r *replay) hasWorked() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.consumerWorks
}

// hasPosition reports whether the subscription has a position in a stream.
func (r *replay) hasPosition() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.cursor.streamCreated.IsZero()
}

// isReading reports whether there is a consumer that can be used.
func (r *replay) isReading() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cursor.consumer != "" && !r.needsConsumer
}
