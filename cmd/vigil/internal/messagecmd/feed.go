package messagecmd

import (
	"context"
	"errors"
	"sync"
	"time"

	"vigil/subscriber"
)

// sink is the output of a feed.
type sink interface {
	print(ctx context.Context, m *subscriber.Msg) error
	flush() error
}

// feed passes the messages of several subscriptions to one sink.
type feed struct {
	subs []*subscriber.Subscription
	out  sink
	wait time.Duration // how long to wait for the next message; 0 is no limit
}

// feedBuffer is the number of messages between the subscriptions and the sink. It saves a flush for each message. It is
// small, because these messages do not count against the limits of the subscriptions' queues.
const feedBuffer = 64

// errIdle ends a feed whose wait is over. It is not a failure in itself.
var errIdle = errors.New("no message within --wait")

// run prints messages until ctx is done, or the sink or a subscription returns an error. If no message arrives in time,
// it ends the subscriptions, prints the messages that were still in flight, and returns errIdle.
func (f feed) run(ctx context.Context) error {
	var running sync.WaitGroup // all goroutines end when ctx is done
	defer running.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	messages := make(chan *subscriber.Msg, feedBuffer)
	running.Go(func() { collect(ctx, f.subs, cancel, messages) })
	for ctx.Err() == nil {
		var timeout <-chan time.Time // set only while there is nothing to print
		if len(messages) == 0 {
			if err := f.out.flush(); err != nil {
				return err
			}
			if f.wait > 0 {
				timeout = time.After(f.wait)
			}
		}
		select {
		case m, open := <-messages:
			if !open {
				cancel(errIdle) // no effect after an error of a subscription
			} else if err := f.out.print(ctx, m); err != nil {
				return err
			}
		case <-timeout:
			f.wait = 0 // drain only once
			running.Go(func() { drainAll(ctx, f.subs) })
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// collect sends the messages of all subscriptions to messages, and closes it when they have ended. It calls fail with
// the error of a subscription.
func collect(ctx context.Context, subs []*subscriber.Subscription, fail func(error), messages chan<- *subscriber.Msg) {
	defer close(messages)
	var loops sync.WaitGroup
	defer loops.Wait()
	for _, s := range subs {
		// Ends with the subscription, or when ctx is done.
		loops.Go(func() {
			for m, err := range s.Messages(ctx) {
				if err != nil {
					fail(err)
					return
				}
				select {
				case messages <- m:
				case <-ctx.Done():
				}
			}
		})
	}
}

// drainAll ends the subscriptions. That takes a round trip, so the subscriber also finds out whether its broker is dead.
func drainAll(ctx context.Context, subs []*subscriber.Subscription) {
	for _, s := range subs {
		_ = s.Drain(ctx) // fails only if ctx is done or the subscriber is closed, which also ends the loops
	}
}
