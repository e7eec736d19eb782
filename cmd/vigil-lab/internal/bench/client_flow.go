package bench

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/internal/lab/fault"
)

const (
	// maxClientPending is the maximum number of messages that are published and not yet received by the client. By
	// default, no client drops messages below this limit.
	maxClientPending = 32 << 10
	// clientChunk is the number of messages in one write. Clients update their count only after every 256
	// messages, and clientChunk is a multiple of that. So at the end, the count includes all messages.
	clientChunk = 512
	// clientPoll is the interval at which the bench reads the client's count.
	clientPoll = 2 * time.Millisecond
)

// measureClientReceive runs a measured round of a client that receives messages. This process publishes them as fast as
// the client can receive them.
func measureClientReceive(ctx context.Context, t *target, timing timing) (sample, error) {
	c, err := worker.Dial(ctx, t.addr, load.SetupTimeout)
	if err != nil {
		return noSample(), err
	}
	defer c.Close()
	pub, err := load.Dial(ctx, t.dialect, t.broker, false)
	if err != nil {
		return noSample(), err
	}
	defer pub.Close()
	p := clientFeed{c: c, pub: pub, stop: make(chan struct{})}
	for range clientChunk {
		p.chunk = t.dialect.AppendPublish(p.chunk, load.Message{Subject: worker.FlowSubject, Payload: worker.Payload(worker.FlowSize)})
	}
	failed := make(chan error, 1)
	var feeding sync.WaitGroup
	feeding.Go(func() {
		if err := p.run(); err != nil {
			failed <- err
		}
	})
	s, err := t.clientWindow(ctx, c, timing, failed)
	close(p.stop)
	feeding.Wait()
	if err != nil {
		return s, err
	}
	return s, p.complete(ctx)
}

// clientFeed publishes messages for a client to receive. At most maxClientPending of them are on their way.
type clientFeed struct {
	// Fixed after construction.
	c     *worker.Control
	pub   *load.Conn
	chunk []byte // clientChunk messages
	stop  chan struct{}

	// Used by run, and then by complete.
	published int64
}

// run publishes until stop is closed.
func (p *clientFeed) run() error {
	received := int64(0)
	tick := time.NewTicker(clientPoll)
	defer tick.Stop()
	for {
		if p.published-received+clientChunk > maxClientPending { // wait until the client has received more
			select {
			case <-tick.C:
			case <-p.stop:
				return nil
			}
			r, err := p.c.Ask(worker.Query)
			if err != nil {
				return err
			}
			received = r.Ops
			continue
		}
		select {
		case <-p.stop:
			return nil
		default:
		}
		if err := p.pub.SetWriteDeadline(time.Now().Add(load.SetupTimeout)); err != nil {
			return err
		}
		if _, err := p.pub.Write(p.chunk); err != nil {
			return fmt.Errorf("publish: %w", err)
		}
		p.published += clientChunk
	}
}

// complete waits until the client has received all published messages. It returns an error if the client counts more.
func (p *clientFeed) complete(ctx context.Context) error {
	deadline := time.Now().Add(load.SetupTimeout)
	for {
		r, err := p.c.Ask(worker.Query)
		if err != nil {
			return err
		}
		switch {
		case r.Ops == p.published:
			_, err := p.c.Ask(worker.Stop)
			return err
		case r.Ops > p.published || time.Now().After(deadline):
			return fmt.Errorf("the client received %d of %d messages", r.Ops, p.published)
		}
		if err := fault.Wait(ctx, clientPoll); err != nil {
			return err
		}
	}
}

// measureClientPublish runs a measured round of a client that publishes as fast as it can. This process subscribes, and
// checks every byte.
func measureClientPublish(ctx context.Context, t *target, timing timing) (sample, error) {
	defer moreProcs()()
	f := load.SimpleFlow(1, 1, worker.PublishSize(t.role))
	f.Subjects = []string{worker.FlowSubject}
	if t.role == worker.PublishHeader {
		f.Header = "NATS/1.0\r\n" + worker.HeaderKey + ": " + worker.HeaderValue + "\r\n\r\n"
	}
	expected, err := f.Checker(t.dialect, t.identifies)
	if err != nil {
		return noSample(), err
	}
	sub, err := load.Dial(ctx, t.dialect, t.broker, true)
	if err != nil {
		return noSample(), err
	}
	defer sub.Close()
	stop := context.AfterFunc(ctx, func() { _ = sub.Close() })
	defer stop()
	subscriptions := f.Subscriptions(t.dialect)
	if err := sub.Subscribe(t.dialect, subscriptions); err != nil {
		return noSample(), err
	}
	r, err := load.NewReceiver(sub, t.dialect, expected)
	if err != nil {
		return noSample(), err
	}
	c, err := worker.Dial(ctx, t.addr, load.SetupTimeout)
	if err != nil {
		return noSample(), err
	}
	defer c.Close()
	var got atomic.Int64
	var reading sync.WaitGroup
	failed := make(chan error, 1)
	// This goroutine ends with the connection.
	reading.Go(func() {
		for {
			n, err := r.Read()
			if err != nil {
				failed <- fmt.Errorf("after %d deliveries: %w", got.Load(), err)
				return
			}
			got.Add(n)
		}
	})
	defer reading.Wait()
	defer sub.Close()
	s, err := t.clientWindow(ctx, c, timing, failed)
	if err != nil {
		return s, err
	}
	// Stop the client, and wait until all its messages have arrived.
	last, err := c.Ask(worker.Stop)
	if err != nil {
		return s, err
	}
	for deadline := time.Now().Add(load.SetupTimeout); got.Load() != last.Ops; {
		select {
		case err := <-failed:
			return s, err
		default:
		}
		if got.Load() > last.Ops || time.Now().After(deadline) {
			return s, fmt.Errorf("%d deliveries of %d messages", got.Load(), last.Ops)
		}
		if err := fault.Wait(ctx, clientPoll); err != nil {
			return s, err
		}
	}
	return s, nil
}
