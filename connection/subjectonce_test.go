package connection

import (
	"errors"
	"testing"
)

func TestLineOfAReaderNamesTheSubjectOnce(t *testing.T) {
	for _, text := range []string{"subscriber: replay orders.>: no stream", "replay orders.>: no stream", "no stream"} {
		e := Event{Kind: EventReplayFailed, Subject: "orders.>", Err: errors.New(text)}
		if got, want := e.String(), "replay failed: orders.>: no stream"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
