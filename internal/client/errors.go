package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"vigil/connection"
	"vigil/internal/base/humantime"
)

// contextError returns the cause of ctx as an error that also matches ctx.Err(). Programs compare errors with
// context.Canceled and DeadlineExceeded, but some causes do not wrap them, such as that of signal.NotifyContext.
func contextError(ctx context.Context) error {
	cause := context.Cause(ctx)
	if errors.Is(cause, ctx.Err()) {
		return cause
	}
	return &endedError{cause, ctx.Err()}
}

type endedError struct{ cause, err error }

func (e *endedError) Error() string   { return e.cause.Error() }
func (e *endedError) Unwrap() []error { return []error{e.cause, e.err} }

// Errors has the name with which the client's errors begin, such as "subscriber". It also has the client's own forms of
// some errors of package connection, which contain the name. If one is nil, the client returns the error of package
// connection.
type Errors struct {
	Client                            string
	Closed, AwayBufferFull, NoHeaders error
}

func (e Errors) withDefaults() Errors {
	e.Closed = cmp.Or(e.Closed, connection.ErrClosed)
	e.AwayBufferFull = cmp.Or(e.AwayBufferFull, connection.ErrAwayBufferFull)
	e.NoHeaders = cmp.Or(e.NoHeaders, connection.ErrNoHeaders)
	return e
}

// addName adds the client's name to an error.
func (e Errors) addName(err error) error {
	switch err := err.(type) {
	case nil:
		return nil
	case *connection.ConnectError: // has the name already
		return err
	case *connection.URLError:
		err.Client = e.Client
		return err
	}
	if e.Client == "" || errors.Is(err, connection.ErrClosed) {
		return err
	}
	return fmt.Errorf("%s: %w", e.Client, err)
}

// DescribeOutage returns a text such as "no connection for 5.00 s (connection refused)" if err is from the deadline of a
// context, and there is no connection. Otherwise it returns "".
func (co *core) DescribeOutage(err error) string {
	co.mu.Lock()
	isAway, since, cause := !co.established() && !co.closing, co.status.Since, co.lastFailure
	co.mu.Unlock()
	if !isAway || !errors.Is(err, context.DeadlineExceeded) {
		return ""
	}
	text := "no connection for " + humantime.Text(time.Since(since))
	if cause != nil {
		text += " (" + cause.Error() + ")"
	}
	return text
}

// AddOutage appends the text of DescribeOutage to err. It does not wrap the cause, so errors.Is and errors.As do not find
// it. Do not use it where a call returns only the error of its context: programs compare that with ==.
func (co *core) AddOutage(err error) error {
	if outage := co.DescribeOutage(err); outage != "" {
		return fmt.Errorf("%w; %s", err, outage)
	}
	return err
}

// errOverdue is the cause of a context that ended because an attempt took too long.
var errOverdue = errors.New("the attempt took too long")
