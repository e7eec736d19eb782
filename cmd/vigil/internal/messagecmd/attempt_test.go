package messagecmd

import (
	"errors"
	"testing"

	"vigil/internal/base/clienterr"
	"vigil/subscriber"
)

func TestLastAttempt(t *testing.T) {
	var last lastAttempt
	onEvent := last.record(func(subscriber.Event) {})
	want := func(err error, text string) {
		t.Helper()
		if got := last.explain(err); !errors.Is(got, err) || got.Error() != text {
			t.Errorf("got %q, want %q", got, text)
		}
	}
	want(errNoConnection, "no connection to the broker")
	onEvent(subscriber.Event{Kind: subscriber.EventRetrying, Err: errors.New("Authorization Violation")})
	want(errNoConnection, "no connection to the broker; the last attempt to reconnect failed: Authorization Violation")
	want(errors.New("other"), "other")
	onEvent(subscriber.Event{Kind: subscriber.EventRetrying, Err: clienterr.ErrAwaitsQueued})
	want(errNoConnection, "no connection to the broker; the server is back, and the client waits for the messages of the outage")
	onEvent(subscriber.Event{Kind: subscriber.EventRetrying}) // the next outage
	want(errNoConnection, "no connection to the broker")
}
