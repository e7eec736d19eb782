package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"vigil/publisher"
	"vigil/subscriber"
)

// explainPermission replaces a permission error by one that names the remedy. If the broker refused
// several messages, the error is about the first.
func explainPermission(err error) error {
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
func (f *clientFlags) endsCommand(e subscriber.Event) bool {
	serverErr, ok := errors.AsType[*subscriber.ServerError](e.Err)
	refused := ok && e.Kind == subscriber.EventServerError && e.Subject != ""
	if refused && f.repliesOnly {
		return strings.Contains(serverErr.Text, "for Subscription to")
	}
	return refused
}

// cancelOnRefusal returns a context that is canceled when the broker refuses a message. It changes
// c.onEvent, so call it before connecting. It is for commands that can send messages without limit:
// they never reach the Flush at the end, which also returns the error.
func (c *connector) cancelOnRefusal(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	printEvent := c.onEvent
	c.onEvent = func(e subscriber.Event) {
		if serverErr, ok := errors.AsType[*publisher.ServerError](e.Err); ok && e.Kind == publisher.EventServerError && e.Subject != "" {
			cancel(&publisher.PermissionError{Subject: e.Subject, Err: serverErr})
			return // the command returns it as its error
		}
		printEvent(e)
	}
	return ctx, cancel
}

// refusalOr returns the permission error that canceled ctx, a context of cancelOnRefusal. If ctx was not
// canceled by one, it returns err.
func refusalOr(ctx context.Context, err error) error {
	if refused, ok := errors.AsType[*publisher.PermissionError](context.Cause(ctx)); ok {
		return refused
	}
	return err
}
