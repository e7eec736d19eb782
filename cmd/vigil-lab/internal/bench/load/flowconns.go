package load

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// flowConns are the connections of a flow, with the goroutines that read and write them.
type flowConns struct {
	// Fixed after connect.
	flow    Flow
	dialect Dialect
	window  *window // limits the messages that are not yet delivered
	conns   []*Conn // first those of the subscribers, then those of the publishers

	ctx    context.Context
	cancel context.CancelCauseFunc
	// readers and writers count the goroutines; closeAll waits for both.
	readers, writers sync.WaitGroup
}

// ErrEnded is the cause of the context at the regular end of a round.
var ErrEnded = errors.New("the round has ended")

// connect opens the connections and subscribes. The caller must call closeAll, even after an error.
func (f Flow) connect(ctx context.Context, d Dialect, addr string) (*flowConns, error) {
	p := &flowConns{flow: f, dialect: d}
	p.window = newWindow(max(f.subscribers, 1), f.queue != "", f.maxUndelivered(d))
	p.ctx, p.cancel = context.WithCancelCause(ctx)
	// If the flow is cancelled, this call wakes publishers that wait for the window. The AfterFunc below closes the
	// connections, which ends reads and writes.
	context.AfterFunc(p.ctx, p.window.stop)
	subscriptions := f.Subscriptions(d)
	for i := range f.subscribers + f.publishers {
		subscriber := i < f.subscribers
		c, err := Dial(ctx, d, addr, subscriber)
		if err != nil {
			return p, err
		}
		p.conns = append(p.conns, c)
		context.AfterFunc(p.ctx, func() { _ = c.Close() })
		if subscriber {
			if err := c.Subscribe(d, subscriptions); err != nil {
				return p, err
			}
		}
	}
	return p, nil
}

// receive starts to read all connections. check returns the checker of a subscriber.
//
// If there are no subscribers, the confirmations for the publishers count as deliveries to one subscriber.
func (p *flowConns) receive(check func(subscriber int) (Checker, error)) error {
	for i, c := range p.conns {
		var ck Checker
		var err error
		each := int64(1) // number of messages for each delivery or confirmation that the checker counts
		switch {
		case i < p.flow.subscribers:
			ck, err = check(i)
		case p.flow.subscribers == 0:
			ck, each = &ackCounter{reply: []byte("PONG\r\n")}, int64(p.flow.chunk(p.dialect))
		default:
			ck = &ackCounter{}
		}
		if err != nil {
			return err
		}
		r, err := NewReceiver(c, p.dialect, ck)
		if err != nil {
			return err
		}
		subscriber := min(i, max(p.flow.subscribers-1, 0)) // index in the window
		// This goroutine ends with the connection. closeAll waits for it.
		p.readers.Go(func() { p.readAll(r, subscriber, each) })
	}
	return nil
}

// readAll reads a connection until it ends. It adds the deliveries to those of a subscriber in the window.
func (p *flowConns) readAll(r *Receiver, subscriber int, each int64) {
	for {
		n, err := r.Read()
		if err != nil {
			p.cancel(err)
			return
		}
		if n > 0 {
			p.window.deliver(subscriber, n*each)
		}
	}
}

// publish starts the publishers. nextChunk returns chunk number k of a publisher, with n messages. It returns nil after the
// last chunk.
func (p *flowConns) publish(n int, nextChunk func(publisher, k int) []byte) {
	for i := range p.flow.publishers {
		c := p.conns[p.flow.subscribers+i]
		// This goroutine ends with the window or the connection. closeAll waits for it.
		p.writers.Go(func() {
			for k := 0; ; k++ {
				chunk := nextChunk(i, k)
				if chunk == nil {
					return
				}
				mayPublish := p.window.acquire(int64(n))
				if !mayPublish {
					return
				}
				if _, err := c.Write(chunk); err != nil {
					p.cancel(err)
					return
				}
			}
		})
	}
}

// finish waits until the publishers have ended and all their messages are delivered, or until the flow is cancelled.
func (p *flowConns) finish() error {
	p.writers.Wait()
	p.window.drain(func() bool { return p.ctx.Err() != nil })
	return p.err()
}

// watchStall cancels the flow with an error if nothing is delivered for the time stall. It returns when the flow ends.
func (p *flowConns) watchStall(stall time.Duration) {
	tick := time.NewTicker(stall / 10)
	defer tick.Stop()
	last, since := int64(-1), time.Now()
	for {
		select {
		case <-p.ctx.Done():
			return
		case now := <-tick.C:
			if total := p.window.total(); total != last {
				last, since = total, now
			} else if now.Sub(since) >= stall {
				p.cancel(fmt.Errorf("stalled: nothing was delivered for %v, with %d messages published and %d deliveries made",
					stall, p.window.published(), last))
			}
		}
	}
}

// err returns the error that cancelled the flow, or nil.
func (p *flowConns) err() error {
	if err := context.Cause(p.ctx); err != nil && !errors.Is(err, ErrEnded) {
		return err
	}
	return nil
}

// closeAll closes the connections and waits for the goroutines.
func (p *flowConns) closeAll() {
	p.cancel(ErrEnded)
	p.writers.Wait()
	p.readers.Wait()
}
