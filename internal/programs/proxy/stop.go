package proxy

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"vigil/internal/units"
)

// MaxStopTime limits the wait for queued data when the proxy stops. Kubernetes kills a container after 30 s.
const MaxStopTime = 25 * time.Second

// shutdown is the stop of a proxy, with the data that it loses.
type shutdown struct {
	begun   context.Context // ends when the proxy must stop
	aborted context.Context // ends MaxStopTime later, and closes all connections
	abort   context.CancelFunc

	unconfirmed atomic.Int64 // published messages that may not have reached a server
	undelivered atomic.Int64 // messages that may not have reached a client
}

func (sh *shutdown) hasBegun() bool { return sh.begun.Err() != nil }

// result returns nil if the stop has lost nothing. All sessions must have ended.
func (sh *shutdown) result() error {
	var losses []string
	if n := sh.unconfirmed.Load(); n > 0 {
		losses = append(losses, errUnconfirmed(n).Error())
	}
	if n := sh.undelivered.Load(); n > 0 {
		losses = append(losses, units.Count(n, "message")+" may not have reached a client")
	}
	switch {
	case len(losses) > 0:
		return errors.New(strings.Join(losses, ", and "))
	case sh.aborted.Err() != nil:
		return errors.New("not all queued data has left in time")
	}
	return nil
}

func errUnconfirmed(n int64) error {
	return fmt.Errorf("%s may not have reached a server", units.Count(n, "published message"))
}
