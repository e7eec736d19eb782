package bench

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/internal/lab/fault"
)

// churnClients is the number of clients that connect at the same time.
const churnClients = 8

// measureChurn runs a round in which each client connects, subscribes, waits for the confirmation, and disconnects. Then
// it begins again.
func measureChurn(ctx context.Context, t *target, timing timing) (sample, error) {
	s := noSample()
	ctx, cancel := context.WithCancelCause(ctx)
	var done atomic.Int64
	var workers sync.WaitGroup
	for range churnClients {
		// This goroutine ends when ctx is done. measureChurn waits for it.
		workers.Go(func() {
			for ctx.Err() == nil {
				if err := connectOnce(ctx, t); err != nil {
					cancel(fmt.Errorf("client %d: %w", done.Load(), err))
					return
				}
				done.Add(1)
			}
		})
	}
	defer workers.Wait()
	defer cancel(load.ErrEnded)
	if err := fault.Wait(ctx, timing.warm); err != nil {
		return s, err
	}
	watch := startWatch(t.meter, done.Load)
	if err := watch.awaitWindow(timing, waitIn(ctx)); err != nil {
		return s, err
	}
	watch.stop(&s)
	return s, nil
}

// connectOnce connects, subscribes and disconnects one client.
func connectOnce(ctx context.Context, t *target) error {
	c, err := load.Dial(ctx, t.dialect, t.addr, true)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Subscribe(t.dialect, t.dialect.AppendSubscribe(nil, "bench.churn.x", "", 1))
}
