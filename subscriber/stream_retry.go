package subscriber

import (
	"errors"
	"sync"
	"time"
)

var (
	errNoRetry = errors.New("subscriber: retry: the subscription has no durable consumer; " +
		"subscribe with Replay(Workers(name)) or Replay(Durable(name))")
	errLateRetry = errors.New("subscriber: retry: the message counts as handled; " +
		"call Retry before the handler returns, or the loop continues")
)

// Retry marks the message as not handled, so that it comes again. The delay begins when the handler
// returns, or when the loop continues or ends. To give up after some attempts, compare
// Msg.Deliveries, and do not call Retry.
//
// With [Workers], any worker may get the job, and other jobs continue meanwhile. If the connection
// is lost just then, the job returns after the consumer's ack_wait. A consumer with max_deliver
// gives the job up at that limit. A job that waits counts for the consumer's max_ack_pending, which
// is 1,000 by default. At that limit, no new job begins, so raise it if more jobs may wait.
//
// With [Durable], the subscription keeps the message, and later ones wait. Drain and Close do not
// wait for the delay, and leave the message for the next run.
//
// Retry returns an error for other subscriptions, and if the message counts as handled already.
func (m *Msg) Retry(delay time.Duration) error {
	if m.origin == nil || m.origin.passes == nil {
		return errNoRetry
	}
	return m.origin.passes.requestRetry(m.pass, delay)
}

// passes records calls of Retry for one loop over the messages of a durable consumer. A pass is the
// time in which the program has a message.
type passes struct {
	mu sync.Mutex // the program may call Retry in any goroutine

	// Guarded by mu.
	number  uint64 // of the present pass, or of the next one
	isRetry bool
	delay   time.Duration
}

func (p *passes) requestRetry(number uint64, delay time.Duration) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if number != p.number {
		return errLateRetry
	}
	p.isRetry = true
	p.delay = delay
	return nil
}

// end ends the present pass, and reports whether the program has called Retry in it.
func (p *passes) end() (delay time.Duration, isRetry bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.number++
	isRetry = p.isRetry
	p.isRetry = false
	return p.delay, isRetry
}
