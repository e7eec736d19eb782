package messagecmd

import (
	"errors"
	"fmt"
	"sync/atomic"

	"vigil/internal/base/clienterr"
	"vigil/internal/cli"
	"vigil/subscriber"
)

// errNoConnection is part of the error of a command that ends during an outage.
var errNoConnection = errors.New("no connection to the broker")

// lastAttempt has the reason why the latest attempt to reconnect failed, such as a refused login. A subscriber's Status
// has only the reason for the loss. The zero value is ready to use.
type lastAttempt struct {
	retrying atomic.Pointer[subscriber.Event]
}

// record returns an OnEvent function that records failed attempts, and calls next with each event.
func (a *lastAttempt) record(next func(subscriber.Event)) func(subscriber.Event) {
	return func(e subscriber.Event) {
		if e.Kind == subscriber.EventRetrying { // the first one of each outage has no Err
			a.retrying.Store(&e)
		}
		next(e)
	}
}

// explain adds the reason to an error with errNoConnection.
func (a *lastAttempt) explain(err error) error {
	e := a.retrying.Load()
	if !errors.Is(err, errNoConnection) || e == nil || e.Err == nil {
		return err
	}
	if errors.Is(e.Err, clienterr.ErrAwaitsQueued) {
		return fmt.Errorf("%w; %v", err, e.Err)
	}
	return fmt.Errorf("%w; the last attempt to reconnect failed: %s", err, cli.Text(e.Err))
}
