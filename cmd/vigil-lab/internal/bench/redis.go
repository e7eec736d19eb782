package bench

import (
	"context"
	"fmt"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
)

// RedisCommand is the hidden command of the lab's program that replaces the process by a redis-server ([BecomeRedis]).
// Its argument is the path of redis-server.
const RedisCommand = "redis"

// redisRetry is the interval between attempts to connect to a redis-server that has just started.
const redisRetry = 10 * time.Millisecond

// awaitReady waits until a contender accepts connections. Only Redis needs it: it prints its address before it listens.
func (t *target) awaitReady(ctx context.Context) error {
	if _, isRedis := t.dialect.(load.Redis); !isRedis {
		return nil
	}
	tick := time.NewTicker(redisRetry)
	defer tick.Stop()
	for {
		c, err := load.Dial(ctx, t.dialect, t.addr, false)
		if err == nil {
			return c.Close()
		}
		select {
		case <-tick.C:
		case <-t.process.Done():
			return fmt.Errorf("redis-server ended: %w", t.process.Err())
		case <-ctx.Done():
			return fmt.Errorf("redis-server does not answer: %w", err)
		}
	}
}
