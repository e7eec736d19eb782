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

// maxRequestTime is how long one request is repeated without any answer. Its caller then starts again with fresh data.
const maxRequestTime = time.Minute

// apiCaller decides how long the API requests of a goroutine wait.
type apiCaller struct {
	lost <-chan struct{} // ends a request
	// keepsWaiting is called each time an attempt is overdue, with the time since the first one. If it returns true, the
	// request is sent again.
	keepsWaiting func(waited time.Duration) bool
}

// newCaller returns an apiCaller that waits for up to limit, and meanwhile reports the missing answer through errs.
func (r *replay) newCaller(lost <-chan struct{}, errs *errorFilter, limit time.Duration) apiCaller {
	return apiCaller{lost, func(waited time.Duration) bool {
		if waited >= limit || r.sub.queue.closed() { // after Unsubscribe, the inbox gets no answers
			return false
		}
		r.report(&replayError{r.sub.subject, errNoAnswer}, errs)
		return true
	}}
}

// apiRequest is the API request that waits for an answer. Each attempt has its own number.
type apiRequest struct {
	first   uint64 // the number of the first attempt; the answer to this or any later one counts
	subject string // of the last attempt
	answer  chan apiAnswer
}

// request sends a request to the JetStream API and decodes the answer into v. If the answer is overdue, it sends the
// request again, and takes the first answer to any attempt.
func (r *replay) request(ctx context.Context, caller apiCaller, subject string, request, v any) error {
	return r.requestEach(ctx, caller, func() (string, any) { return subject, request }, v)
}

// requestEach is like request, but calls next for the subject and the body of each attempt.
func (r *replay) requestEach(ctx context.Context, caller apiCaller, next func() (subject string, request any), v any) error {
	r.mu.Lock()
	if err := r.inboxErr; err != nil && r.inboxErrConn >= r.client.Stats().Connections { // no answer can arrive on this connection
		r.mu.Unlock()
		return err
	}
	open := &apiRequest{first: r.lastRequest + 1, answer: make(chan apiAnswer, 1)}
	r.inboxErr, r.openRequest = nil, open
	timeout := r.apiTimeout
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.openRequest = nil
	}()
	var sent []time.Time // of each attempt
	for {
		subject, request := next()
		var body []byte
		if request != nil {
			var err error
			if body, err = json.Marshal(request); err != nil {
				return err
			}
		}
		sent = append(sent, time.Now())
		a := r.exchange(ctx, caller.lost, open, r.apiSubject(subject), body, timeout)
		err := a.err
		if err == nil {
			attempt := int(a.number - open.first)
			r.recordAnswerTime(time.Since(sent[attempt]), attempt < len(sent)-1)
			err = decodeAnswer(a.data, v)
		}
		if isTemporary(err) {
			r.markAway(subject, body)
		}
		if !errors.Is(err, errNoAnswer) || ctx.Err() != nil || !caller.keepsWaiting(time.Since(sent[0])) {
			return err
		}
		timeout = apiTimeout // markAway must be repeated, or the client takes JetStream for reachable
	}
}

// exchange sends one attempt of a request, and waits until any attempt is answered or this one is overdue. subject
// includes the domain.
func (r *replay) exchange(ctx context.Context, lost <-chan struct{}, open *apiRequest, subject string, body []byte, timeout time.Duration) apiAnswer {
	r.mu.Lock()
	r.lastRequest++
	open.subject = subject
	reply := r.inbox + apiToken + strconv.FormatUint(r.lastRequest, 10)
	r.mu.Unlock()
	if err := r.client.Publish(ctx, subject, reply, nil, body); err != nil {
		return apiAnswer{err: err}
	}
	ctx, cancel := r.client.WithAnswerTimeout(ctx, timeout)
	defer cancel()
	select {
	case a := <-open.answer:
		return a
	case <-lost:
		return apiAnswer{err: errLost}
	case <-ctx.Done():
	}
	cause := context.Cause(ctx)
	_, isLost := errors.AsType[*connection.InterruptedError](cause)
	switch {
	case isLost, errors.Is(cause, client.ErrReplaced):
		return apiAnswer{err: errLost}
	case !errors.Is(cause, client.ErrOverdue):
		return apiAnswer{err: cause}
	case len(open.answer) > 0: // it has arrived just before the last PONG
		return <-open.answer
	}
	return apiAnswer{err: errNoAnswer}
}

// recordAnswerTime adapts the timeout to the time that an answer took, so that a slow server gets the next request once.
func (r *replay) recordAnswerTime(took time.Duration, isLate bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.window.addRoundTrip(took)
	enough := min(max(2*took, apiTimeout), maxAPITimeout)
	switch {
	case isLate:
		r.apiTimeout = enough
	case enough < r.apiTimeout: // lower it in steps: only some kinds of requests may be slow
		r.apiTimeout = max(enough, r.apiTimeout*3/4)
	}
}

// decodeAnswer decodes an answer of the API into v.
func decodeAnswer(data []byte, v any) error {
	err := jsapi.Decode(data, v)
	if jsapi.Is(err, jsapi.ErrNotEnabled, jsapi.ErrDisabled) {
		return fmt.Errorf("%w (%w)", errNoJetStream, err)
	}
	if _, isStream := v.(*jsapi.Stream); isStream && jsapi.IsLeaderless(data) { // its state may be old
		return errLeaderless
	}
	return err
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
		isRequest := r.openRequest != nil && e.Subject == r.openRequest.subject
		isForConsumer := r.cursor.unacked.isAckSubject(e.Subject) || e.Subject == r.apiSubject(jsapi.Next(r.stream, r.cursor.consumer))
		if isForConsumer { // an ack or a pull request
			r.consumerErr, r.needsConsumer = err, true
		}
		r.mu.Unlock()
		if isRequest {
			r.answerRequest(apiAnswer{err: err})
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
	r.answerRequest(apiAnswer{err: why})
}

// answerRequest passes an answer to the request that waits for it, if there is one. An error may have number 0, which
// stands for any request.
func (r *replay) answerRequest(a apiAnswer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	open, isForAny := r.openRequest, a.number == 0 && a.err != nil
	if open == nil || !isForAny && (a.number < open.first || a.number > r.lastRequest) {
		return
	}
	r.openRequest = nil
	open.answer <- a // does not block: each request gets one answer, and the channel has a buffer
}
