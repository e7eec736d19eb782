package subscriber

import (
	"context"
	"errors"
	"time"

	"vigil/internal/client"
	"vigil/internal/jsapi"
)

// silenceTimeout ends a wait for data from a consumer. Data that is on its way does not count as silence: a large message
// on a slow link, or one that is queued after those of other subscriptions. The zero value is stopped.
type silenceTimeout struct {
	ctx    context.Context
	cancel func()
}

// start starts the timeout, unless it runs.
func (t *silenceTimeout) start(r *replay, d time.Duration) {
	if t.ctx == nil {
		t.ctx, t.cancel = r.client.WithAnswerTimeout(r.ctx, d)
	}
}

func (t *silenceTimeout) stop() {
	if t.ctx != nil {
		t.cancel()
		t.ctx = nil
	}
}

// done returns a channel that is closed when the timeout has ended. It is nil while the timeout is stopped.
func (t *silenceTimeout) done() <-chan struct{} {
	if t.ctx == nil {
		return nil
	}
	return t.ctx.Done()
}

// finish stops a timeout that has ended. It reports whether the time was over, and not the connection.
func (t *silenceTimeout) finish() (isOverdue bool) {
	defer t.stop()
	return errors.Is(context.Cause(t.ctx), client.ErrOverdue)
}

// sideChecks runs the API requests that read needs from time to time, one at a time. Their answers may arrive after
// seconds of messages, and read must send its pull requests and in-progress messages meanwhile.
type sideChecks struct {
	ended  chan struct{} // nil before the first run
	cancel context.CancelFunc
}

// start calls checks in a goroutine, unless the last call is still in progress.
func (s *sideChecks) start(parent context.Context, checks func(context.Context)) {
	if s.ended != nil && !isClosed(s.ended) {
		return
	}
	ctx, cancel := context.WithCancel(parent)
	ended := make(chan struct{})
	s.ended, s.cancel = ended, cancel
	// Owned by read. Ends at the latest with stop, which waits for it.
	go func() {
		defer close(ended)
		defer cancel()
		checks(ctx)
	}()
}

func (s *sideChecks) stop() {
	if s.ended != nil {
		s.cancel()
		<-s.ended
	}
}

// idleCheckInterval is how often checkReachable sends its request.
const idleCheckInterval = 10 * time.Second

// checkReachable requests the state of the stream while no messages arrive in a cluster. The consumer may be on a server
// that is cut off from the others. Its heartbeats then continue, but it gets no new messages.
func (r *replay) checkReachable(ctx context.Context, caller apiCaller) {
	now := time.Now()
	r.mu.Lock()
	if r.deliveries != r.idle.deliveries || r.idle.since.IsZero() {
		r.idle = idleState{r.deliveries, now}
	}
	isAway, name := r.isAway, r.stream
	isDue := isAway || now.Sub(r.idle.since) >= idleCheckInterval
	if isDue {
		r.idle.since = now
	}
	r.mu.Unlock()
	if !isDue || !isAway && !r.client.HasPeers() {
		return
	}
	err := r.request(ctx, caller, jsapi.StreamInfoOf(name), nil, new(jsapi.Stream))
	switch {
	case isTemporary(err):
		r.report(&replayError{r.sub.subject, err}, &r.idleErrs)
	case ctx.Err() == nil:
		r.idleErrs = errorFilter{}
		r.markReachable()
	}
}

// idleState is the state of checkReachable.
type idleState struct {
	deliveries int       // replay.deliveries at the last check
	since      time.Time // when that last changed, or the last request was sent
}

// markAway reports to the client that JetStream has not served a request. The client then looks for a better server.
func (r *replay) markAway(subject string, body []byte) {
	r.mu.Lock()
	r.isAway = true
	name := r.stream
	r.mu.Unlock()
	if !jsapi.OnlyReads(subject) {
		subject, body = jsapi.StreamNames, nil
		if name != "" {
			subject = jsapi.StreamInfoOf(name)
		}
	}
	r.client.JetStreamAway(r.apiSubject(subject), body, jsapi.IsServed)
}

// markReachable ends the state that markAway has reported, if there is one.
func (r *replay) markReachable() {
	r.mu.Lock()
	wasAway := r.isAway
	r.isAway = false
	r.mu.Unlock()
	if wasAway {
		r.client.JetStreamBack()
	}
}

// whileReading returns a context that ends with the cause errNoAnswer when the connection's reader has read nothing for d.
// A subscription with Block may hold the reader until the caller of Subscribe reads its messages.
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
		cancel(errNoAnswer)
	}()
	return ctx, func() { cancel(nil) }
}
