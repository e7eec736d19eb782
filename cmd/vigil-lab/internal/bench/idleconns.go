package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
)

// idleConns are many idle connections with one subscription each. They only answer the broker's PINGs.
type idleConns struct {
	conns []*load.Conn
	pongs atomic.Int64 // number of PONGs from the broker

	ctx     context.Context
	cancel  context.CancelCauseFunc
	readers sync.WaitGroup
}

const (
	// spareDescriptors is the number of file descriptors that are left for other purposes.
	spareDescriptors = 200
	// idleDialers is the number of connections that are opened at the same time.
	idleDialers = 32
)

// idleConnLimit returns the number of connections to open. This is timing.connections, or fewer if the limit for open files
// is lower. The broker's process inherits this limit.
func idleConnLimit(timing timing) (int, error) {
	n := min(descriptors()-spareDescriptors, timing.connections)
	if n < 1 {
		return 0, errors.New("too few file descriptors are allowed")
	}
	return n, nil
}

// dialIdleConns opens n connections. The caller must call closeAll, even after an error.
func dialIdleConns(ctx context.Context, t *target, n int) (*idleConns, error) {
	c := &idleConns{conns: make([]*load.Conn, n)}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	var next atomic.Int64
	var dialers sync.WaitGroup
	for range min(idleDialers, n) {
		// This goroutine ends when all are connected, or one has failed.
		dialers.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && c.ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := c.add(t, i); err != nil {
					c.cancel(fmt.Errorf("connection %d of %d: %w", i+1, n, err))
				}
			}
		})
	}
	dialers.Wait()
	return c, c.err()
}

// add opens connection i and starts its reader.
func (c *idleConns) add(t *target, i int) error {
	conn, err := load.Dial(c.ctx, t.dialect, t.addr, true)
	if err != nil {
		return err
	}
	c.conns[i] = conn
	subscription := t.dialect.AppendSubscribe(nil, fmt.Sprintf("bench.idle.%d", i), "", 1)
	if err := conn.Subscribe(t.dialect, subscription); err != nil {
		return err
	}
	// This goroutine ends with the connection. closeAll waits for it.
	c.readers.Go(func() {
		c.cancel(fmt.Errorf("idle connection %d: %w", i, c.serve(t, conn)))
	})
	return nil
}

// serve answers the broker's PINGs until the connection ends, and returns the error that ended it.
func (c *idleConns) serve(t *target, conn *load.Conn) error {
	for {
		line, err := conn.ReadLine()
		if err != nil {
			return err
		}
		answer, err := t.dialect.Control([]byte(line))
		if err != nil {
			return err
		}
		switch {
		case line == "PONG":
			c.pongs.Add(1)
		case answer != "":
			if err := conn.WriteString(answer); err != nil {
				return err
			}
		}
	}
}

// err returns the first error of a connection, or nil.
func (c *idleConns) err() error {
	if err := context.Cause(c.ctx); !errors.Is(err, load.ErrEnded) {
		return err
	}
	return nil
}

// closeAll closes all connections and waits for their readers.
func (c *idleConns) closeAll() {
	c.cancel(load.ErrEnded)
	for _, conn := range c.conns {
		if conn != nil {
			_ = conn.Close()
		}
	}
	c.readers.Wait()
}

// ping sends a PING on every connection once a second, spread evenly, for the time d.
func (c *idleConns) ping(d time.Duration) error {
	const step = 5 * time.Millisecond
	tick := time.NewTicker(step)
	defer tick.Stop()
	began, sent := time.Now(), 0
	for {
		select {
		case <-c.ctx.Done():
			return context.Cause(c.ctx)
		case <-tick.C:
		}
		elapsed := time.Since(began)
		for due := int(elapsed.Seconds() * float64(len(c.conns))); sent < due; sent++ {
			if err := c.conns[sent%len(c.conns)].WriteString("PING\r\n"); err != nil {
				return err
			}
		}
		if elapsed >= d {
			return nil
		}
	}
}
