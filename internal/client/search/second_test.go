package search

import (
	"context"
	"testing"
	"time"
)

func TestRaceDiscardsSecondIfBothWork(t *testing.T) {
	var discarded string
	race := Race[string]{
		First: func(ctx context.Context, silent func(time.Duration)) (string, *Failure) {
			silent(SecondAfter)
			<-ctx.Done()
			return "first", nil
		},
		Second:  func(context.Context) (string, bool) { return "second", true },
		Discard: func(conn string) { discarded = conn },
	}
	got, failure := race.Run(t.Context())
	if got != "first" || failure != nil || discarded != "second" {
		t.Errorf("got %q and the failure %v, and discarded %q", got, failure, discarded)
	}
}
