package proxy

import (
	"context"
	"sync/atomic"
	"time"
)

// maxDeadWrites is how long a client may still write after its session has failed. A client that reads has reconnected
// by then. One that only writes learns of the loss from a reset.
const maxDeadWrites = 2 * time.Second

// cutoffSteps divides that time. A stall of the proxy counts as one step, so it can still read what the client has written
// meanwhile. The reset would discard that.
const cutoffSteps = 16

// cutoff has the state for the reset of a failed session's client.
type cutoff struct {
	ctx          context.Context // ends with the client's data
	stop         context.CancelFunc
	hasFailed    atomic.Bool
	hasLostInput atomic.Bool // the client has published after the failure, or its input was refused
}

// awaitCutoff waits for maxDeadWrites, and then until mayReset is true. It returns the first error of pause.
func awaitCutoff(pause func(time.Duration) error, mayReset func() bool) error {
	for step := 0; step < cutoffSteps || !mayReset(); step++ {
		if err := pause(maxDeadWrites / cutoffSteps); err != nil {
			return err
		}
	}
	return nil
}
