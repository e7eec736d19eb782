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

// feed passes the messages of several subscriptions to one sink. The loop over a subscription prints by itself: passing
// each message to another goroutine would cost more than printing it.
type feed struct {
	subs []*subscriber.Subscription
	out  sink
	wait time.Duration // how long to wait for the next message; 0 is no limit
	// checkEnd is called when the wait is over, and may be nil. A message that arrives meanwhile starts the wait again.
	checkEnd func(context.Context) error
	endErr   error // the result of checkEnd, when run has returned errIdle

	// inUse has a value while a goroutine uses out. Unlike a mutex, a channel lets the virtual time of tests advance.
	inUse chan struct{}
	// needsFlush gets a value when a loop begins to print.
	needsFlush chan struct{}
}

// flushDelay is the time from a message to the flush. The messages that arrive meanwhile share one system call.
const flushDelay = time.Millisecond

// errEnough is returned by a sink that has printed the last message of --count. It is not a failure.
var errEnough = errors.New("enough messages")

// errIdle ends a feed whose wait is over. It is not a failure in itself.
var errIdle = errors.New("no message within --wait")

func newFeed(subs []*subscriber.Subscription, out sink, wait time.Duration) *feed {
	return &feed{subs: subs, out: out, wait: wait, inUse: make(chan struct{}, 1), needsFlush: make(chan struct{}, 1)}
}

// run prints messages until ctx is done, or the sink or a subscription returns an error. If no message arrives in time,
// it ends the subscriptions, prints the messages that were still in flight, and returns errIdle. The caller must flush
// the sink afterwards.
func (f *feed) run(ctx context.Context) error {
	var running sync.WaitGroup // all goroutines end when ctx is done
	defer running.Wait()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	running.Go(func() {
		f.printAll(ctx, end)
		end(errIdle) // no effect after an error
	})
	wait := f.wait
	for {
		var timeout <-chan time.Time
		if wait > 0 {
			timeout = time.After(wait)
		}
		select {
		case <-f.needsFlush:
			time.Sleep(flushDelay)
			f.flush(end)
		case <-timeout:
			staysIdle := f.runCheckEnd(ctx)
			if staysIdle {
				wait = 0 // drain only once
				running.Go(func() { drainAll(ctx, f.subs) })
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// runCheckEnd sets endErr. It returns false at once if a message arrives, so that the message is flushed in time.
func (f *feed) runCheckEnd(ctx context.Context) (staysIdle bool) {
	if f.checkEnd == nil {
		return true
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	result := make(chan error, 1)
	running.Go(func() { result <- f.checkEnd(ctx) })
	select {
	case f.endErr = <-result:
		return true
	case <-f.needsFlush:
		f.requestFlush() // run has not seen it
		return false
	}
}

func (f *feed) requestFlush() {
	select {
	case f.needsFlush <- struct{}{}:
	default:
	}
}

// printAll prints the messages of all subscriptions until these have ended, or ctx is done. It calls end with an error.
func (f *feed) printAll(ctx context.Context, end context.CancelCauseFunc) {
	var loops sync.WaitGroup
	defer loops.Wait()
	for _, s := range f.subs {
		loops.Go(func() {
			for m, err := range s.Messages(ctx) {
				if err != nil {
					end(err)
					return
				}
				isPrinted := f.print(ctx, m, end)
				if !isPrinted {
					return // with --durable, the next round would ack m
				}
			}
		})
	}
}

// print prints m unless ctx is done. After an error, it calls end before another loop can print.
func (f *feed) print(ctx context.Context, m *subscriber.Msg, end context.CancelCauseFunc) (isPrinted bool) {
	f.inUse <- struct{}{}
	defer func() { <-f.inUse }()
	if ctx.Err() != nil {
		return false
	}
	f.requestFlush() // first, so that the wait does not count the time for printing
	err := f.out.print(ctx, m)
	if err != nil {
		end(err)
	}
	return err == nil || errors.Is(err, errEnough)
}

// flush waits until the current message is printed, and flushes the sink. It calls end with an error.
func (f *feed) flush(end context.CancelCauseFunc) {
	f.inUse <- struct{}{}
	defer func() { <-f.inUse }()
	if err := f.out.flush(); err != nil {
		end(err)
	}
}

// drainAll ends the subscriptions. That takes a round trip, so the subscriber also finds out whether its broker is dead.
func drainAll(ctx context.Context, subs []*subscriber.Subscription) {
	for _, s := range subs {
		_ = s.Drain(ctx) // fails only if ctx is done or the subscriber is closed, which also ends the loops
	}
}
