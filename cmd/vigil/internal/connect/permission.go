package connect

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"vigil/publisher"
	"vigil/subscriber"
)

// ExplainPermission replaces a permission error by one that names the remedy. If the broker refused
// several messages, the error is about the first.
func ExplainPermission(err error) error {
	refused, ok := errors.AsType[*publisher.PermissionError](err)
	if !ok {
		return err
	}
	what := "publish to"
	if refused.Subscription {
		what = "subscribe to"
	}
	return fmt.Errorf("this user has no permission to %s %q; log in as another user, or change its permissions on the server: %w", what, refused.Subject, refused.Err)
}

// endsCommand reports whether an event is a permission error that ends the command. Such an event need
// not be printed, because the command returns it as its error. Commands that publish only replies
// continue after a refused reply.
func (f *Flags) endsCommand(e subscriber.Event) bool {
	serverErr, ok := errors.AsType[*subscriber.ServerError](e.Err)
	refused := ok && e.Kind == subscriber.EventServerError && e.Subject != ""
	if refused && f.RepliesOnly {
		return strings.Contains(serverErr.Text, "for Subscription to")
	}
	return refused
}

// CancelOnRefusal returns a context that is canceled when the broker refuses a message. It changes
// c.OnEvent, so call it before connecting. It is for commands that can send messages without limit:
// they never reach the Flush at the end, which also returns the error.
func (c *Connector) CancelOnRefusal(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	printEvent := c.OnEvent
	c.OnEvent = func(e subscriber.Event) {
		if serverErr, ok := errors.AsType[*publisher.ServerError](e.Err); ok && e.Kind == publisher.EventServerError && e.Subject != "" {
			cancel(&publisher.PermissionError{Subject: e.Subject, Err: serverErr})
			return // the command returns it as its error
		}
		printEvent(e)
	}
	return ctx, cancel
}

// RefusalOr returns the permission error that canceled ctx, a context of CancelOnRefusal. If ctx was not
// canceled by one, it returns err.
func RefusalOr(ctx context.Context, err error) error {
	if refused, ok := errors.AsType[*publisher.PermissionError](context.Cause(ctx)); ok {
		return refused
	}
	return err
}
