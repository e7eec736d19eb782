package move

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"vigil/internal/overdue"
	"vigil/internal/protocol/jsapi"
	"vigil/publisher"
)

// Requester sends requests to a server. A *publisher.Publisher is one.
type Requester interface {
	overdue.Conn
	Request(ctx context.Context, subject string, data []byte) (*publisher.Msg, error)
}

const (
	// attemptTimeout is the time after which a request is sent again, unless its answer is arriving. A cluster drops
	// requests during an election.
	attemptTimeout = 5 * time.Second
	// retryInterval is the time between two attempts, and between two looks at a state that changes slowly.
	retryInterval = 50 * time.Millisecond
)

// api is the JetStream API of the broker or the cluster.
type api struct {
	conn    Requester
	name    string // for errors
	prefix  string // of the subjects
	timeout time.Duration
}

// call sends a request, and parses the answer into response. Both may be nil. It repeats a request without an answer
// until a.timeout has passed, so the request must be idempotent. A late answer to an earlier attempt counts.
func (a api) call(ctx context.Context, subject string, request, response any) error {
	return a.exchange(ctx, subject, request, response, true)
}

// callOnce is like call, but sends the request only once, and waits for attemptTimeout.
func (a api) callOnce(ctx context.Context, subject string, request, response any) error {
	a.timeout = attemptTimeout
	return a.exchange(ctx, subject, request, response, false)
}

// exchange does the work of call and callOnce. Its timeouts do not end while an answer is arriving.
func (a api) exchange(ctx context.Context, subject string, request, response any, repeat bool) (err error) {
	var data []byte
	if request != nil {
		if data, err = json.Marshal(request); err != nil {
			return err
		}
	}
	if response == nil {
		response = &struct{}{}
	}
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer overdue.AfterFunc(a.conn, a.timeout, func() { cancel(context.DeadlineExceeded) })()
	var answeredAt time.Time
	// With attemptTimeout alone, a copy would be sent at the very moment when a timeout of 20 s ends.
	attempts := overdue.Request{Conn: a.conn, Silence: attemptTimeout + retryInterval, Pause: retryInterval}
	if !repeat {
		attempts.Silence = math.MaxInt64
	}
	attempts.Send = func(ctx context.Context) ([]byte, error) {
		answer, err := a.conn.Request(ctx, a.prefix+subject, data)
		if err != nil {
			return nil, err
		}
		return answer.Data, nil
	}
	attempts.IsFinal = func(answer []byte, sendErr error) bool {
		if err, answeredAt = sendErr, time.Now(); err == nil {
			err = jsapi.Decode(answer, response)
		}
		return !repeat || !temporary(err)
	}
	_, ended := attempts.Repeat(limited)
	if isRefused := errors.Is(ended, context.DeadlineExceeded) && time.Since(answeredAt) < attemptTimeout; ended != nil && !isRefused {
		err = cmp.Or(ctx.Err(), ended)
	}
	if err != nil {
		return fmt.Errorf("%s: %s: %w", a.name, subject, err)
	}
	return nil
}

// checkPermitted returns an error if the login may not publish to the subject of a request. It sends an invalid one,
// which JetStream refuses.
func (a api) checkPermitted(ctx context.Context, subject string) error {
	if err := a.call(ctx, subject, fields{"description": "checks a permission"}, nil); !isRefusal(err) {
		return err
	}
	return nil
}

// isRefusal reports whether err is a server's answer that would be the same for another attempt.
func isRefusal(err error) bool {
	refusal, ok := errors.AsType[*jsapi.Error](err)
	return ok && !jsapi.IsTemporary(refusal)
}

// temporary reports whether a request may succeed if it is sent again.
func temporary(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || hasCode(err, jsapi.ErrUnavailable)
}

// hasCode reports whether err is an answer with one of these error codes.
func hasCode(err error, codes ...int) bool {
	refusal, ok := errors.AsType[*jsapi.Error](err)
	return ok && jsapi.Is(refusal, codes...)
}

func (a api) account(ctx context.Context) (account Account, err error) {
	err = a.call(ctx, "INFO", nil, &account)
	if errors.Is(err, publisher.ErrNoResponders) || hasCode(err, jsapi.ErrNotEnabled, jsapi.ErrDisabled) {
		err = fmt.Errorf("%s has no JetStream for this login; enable it for the server and the account, or use another login", a.name)
	}
	return account, err
}

func (a api) stream(ctx context.Context, name string) (s *Stream, err error) {
	s = new(Stream)
	return s, a.call(ctx, "STREAM.INFO."+name, nil, s)
}

// findStream is like stream, but returns nil if the stream does not exist.
func (a api) findStream(ctx context.Context, name string) (*Stream, error) {
	s, err := a.stream(ctx, name)
	if hasCode(err, jsapi.ErrNoStream) {
		return nil, nil
	}
	return s, err
}

// newest returns the sequence of the last message that is not deleted, or 0 if the stream is empty.
func (a api) newest(ctx context.Context, stream string) (uint64, error) {
	var response struct{ Message struct{ Seq uint64 } }
	err := a.call(ctx, "STREAM.MSG.GET."+stream, fields{"last_by_subj": ">"}, &response)
	if hasCode(err, jsapi.ErrNoMessage) {
		return 0, nil
	}
	return response.Message.Seq, err
}
