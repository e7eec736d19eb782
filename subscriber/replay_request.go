package subscriber

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"vigil/connection"
	"vigil/internal/client"
	"vigil/internal/jsapi"
)

// Errors of an API request.
var (
	errLost        = errors.New("the connection was lost")
	errNoAnswer    = errors.New("JetStream does not answer; a cluster may have no leader at the moment")
	errLeaderless  = errors.New("the stream has no leader; the cluster elects one, or this server is cut off from the others")
	errNoJetStream = fmt.Errorf("%w: the broker has no JetStream, or cannot reach it; start it with JetStream, or subscribe without Replay", ErrNoStream)
)

// request sends a request to the JetStream API and decodes the answer into v. It returns an error if lost is closed
// first, or if the answer is overdue.
func (r *replay) request(ctx context.Context, lost <-chan struct{}, subject string, request, v any) error {
	var body []byte
	if request != nil {
		var err error
		if body, err = json.Marshal(request); err != nil {
			return err
		}
	}
	err := r.exchange(ctx, lost, r.apiSubject(subject), body, v)
	if isTemporary(err) {
		r.markAway(subject, body)
	}
	return err
}

// exchange does the work of request. subject includes the domain.
func (r *replay) exchange(ctx context.Context, lost <-chan struct{}, subject string, body []byte, v any) error {
	answer := make(chan apiAnswer, 1)
	r.mu.Lock()
	if err := r.inboxErr; err != nil && r.inboxErrConn >= r.client.Stats().Connections { // no answer can arrive on this connection
		r.mu.Unlock()
		return err
	}
	r.inboxErr = nil
	r.lastRequest++
	r.openRequest, r.requestSubject, r.answer = r.lastRequest, subject, answer
	reply := r.inbox + apiToken + strconv.FormatUint(r.lastRequest, 10)
	timeout, began := r.apiTimeout, time.Now()
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.openRequest, r.requestSubject = 0, ""
	}()
	if err := r.client.Publish(ctx, subject, reply, nil, body); err != nil {
		return err
	}
	ctx, cancel := r.client.WithAnswerTimeout(ctx, timeout)
	defer cancel()
	select {
	case a := <-answer:
		if a.err != nil {
			return a.err
		}
		r.mu.Lock()
		r.window.addRoundTrip(time.Since(began))
		r.mu.Unlock()
		err := jsapi.Decode(a.data, v)
		if jsapi.Is(err, jsapi.ErrNotEnabled, jsapi.ErrDisabled) {
			return fmt.Errorf("%w (%w)", errNoJetStream, err)
		}
		if _, isStream := v.(*jsapi.Stream); isStream && jsapi.IsLeaderless(a.data) { // its state may be old
			return errLeaderless
		}
		return err
	case <-lost:
		return errLost
	case <-ctx.Done():
	}
	cause := context.Cause(ctx)
	if _, isLost := errors.AsType[*connection.InterruptedError](cause); isLost {
		return errLost
	}
	if errors.Is(cause, client.ErrOverdue) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.lastOverdue = r.lastRequest
		return errNoAnswer
	}
	return cause
}

// apiSubject returns the subject of an API request in the domain of the stream.
func (r *replay) apiSubject(subject string) string {
	if r.opts.domain == "" {
		return subject
	}
	return "$JS." + r.opts.domain + ".API." + strings.TrimPrefix(subject, jsapi.Prefix)
}

// The last token of a reply subject begins with one of these letters. So receive knows which request is answered.
const (
	apiToken     = "a" // a request to the JetStream API; its number follows
	pullToken    = "p" // a pull request; the number of the consumer follows
	ignoredToken = "r" // the answer is ignored
)

// deleteConsumer deletes a consumer, without waiting for the answer. If the request is lost, the broker deletes the
// consumer after consumerInactive. There is a reply subject because Vigil's broker ignores requests without one.
func (r *replay) deleteConsumer(stream, consumer string) {
	ctx, cancel := context.WithTimeout(context.Background(), publishTimeout)
	defer cancel()
	_ = r.client.Publish(ctx, r.apiSubject(jsapi.DeleteConsumer(stream, consumer)), r.inbox+ignoredToken, nil, nil)
}

// publishAll publishes payload to all subjects, without waiting for answers. If the send queue is full, it waits for
// up to publishTimeout.
func (r *replay) publishAll(payload []byte, subjects ...string) error {
	if len(subjects) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), publishTimeout)
	defer cancel()
	for _, subject := range subjects {
		if err := r.client.Publish(ctx, subject, "", nil, payload); err != nil {
			return err // an ack that is lost is sent again, or the message is delivered again
		}
	}
	return nil
}

// handleRefused is called by the connection's reader when the broker has refused a message or a subscription.
func (r *replay) handleRefused(e *PermissionError, connNumber int64) {
	switch {
	case e.Subscription && e.Subject == r.inbox+"*":
		r.failRequests(fmt.Errorf("%w; set Config.InboxPrefix to a prefix that the user may subscribe to", e), connNumber)
	case !e.Subscription && strings.HasPrefix(e.Subject, "$JS."):
		err := error(e)
		if !client.IsLimit(e) {
			err = fmt.Errorf("%w; allow this subject for the account", e)
		}
		r.mu.Lock()
		isRequest := e.Subject == r.requestSubject
		isForConsumer := r.cursor.unacked.isAckSubject(e.Subject) || e.Subject == r.apiSubject(jsapi.Next(r.stream, r.cursor.consumer))
		if isForConsumer { // an ack or a pull request
			r.consumerErr, r.needsConsumer = err, true
		}
		r.mu.Unlock()
		if isRequest {
			r.answerRequest(0, apiAnswer{err: err})
		}
		if isForConsumer {
			signal(r.wake)
		}
	}
}

// handleLimit is called when the broker refuses the subscription to the inbox because of a limit.
func (r *replay) handleLimit(e *PermissionError, connNumber int64) {
	r.failRequests(fmt.Errorf("cannot subscribe to the inbox for the messages of the stream: %w", e), connNumber)
}

// failRequests makes all requests on a connection fail, since no answer can arrive.
func (r *replay) failRequests(why error, connNumber int64) {
	r.mu.Lock()
	r.inboxErr, r.inboxErrConn = why, connNumber
	r.mu.Unlock()
	r.answerRequest(0, apiAnswer{err: why})
}

// answerRequest passes an answer to the request that waits for it. It reports whether there was one. Number 0 stands
// for any request.
func (r *replay) answerRequest(number uint64, a apiAnswer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.openRequest == 0 || number != 0 && r.openRequest != number {
		if number != 0 && number <= r.lastOverdue && a.err == nil && jsapi.IsServed(a.data) { // JetStream is only slow
			r.apiTimeout = min(2*r.apiTimeout, maxAPITimeout)
		}
		return false
	}
	r.openRequest = 0
	r.answer <- a // does not block: each request gets one answer, and the channel has a buffer
	return true
}
