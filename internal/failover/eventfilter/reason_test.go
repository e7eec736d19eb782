package eventfilter_test

import (
	"errors"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/base/clienterr"
	"vigil/internal/failover/eventfilter"
)

func TestRefusalComesFirstUntilItEnds(t *testing.T) {
	down, login := errors.New("connection refused"), errors.New("nats: Authorization Violation")
	certificate := errors.New("x509: certificate signed by unknown authority")
	var r eventfilter.Reason
	now := time.Unix(0, 0)
	for i, step := range []struct {
		after     time.Duration
		err, want error // err is that of the previous step's server
		next      string
	}{
		{next: "a"},
		{err: down, want: down, next: "b"},
		{err: login, want: login, next: "a"},
		{err: down, want: login, next: "b"},
		{err: down, want: down, next: "c"}, // the server that refused is down, too
		{err: certificate, want: certificate, next: "a"},
		{after: 59 * time.Second, err: down, want: certificate, next: "a"},
		{after: time.Second, err: down, want: down, next: "b"},
		{err: login, want: login, next: "a"},
		{err: clienterr.ErrAwaitsQueued, want: clienterr.ErrAwaitsQueued, next: "b"},
		{err: login, want: login, next: "a"},
	} {
		now = now.Add(step.after)
		r.Add(connection.Event{Kind: connection.EventRetrying, At: now, Server: step.next, Err: step.err})
		if got := r.Err(now); got != step.want {
			t.Errorf("step %d: got %v, want %v", i, got, step.want)
		}
	}
	r.Add(connection.Event{Kind: connection.EventResumed, At: now})
	if err := r.Err(now); err != nil {
		t.Errorf("after the reconnect: %v", err)
	}
}
