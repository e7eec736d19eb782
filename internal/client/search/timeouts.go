package search

//vigil:pure

import "time"

const (
	// FirstProgressTimeout is the longest time without progress at a server that has shown no sign of being busy.
	FirstProgressTimeout = 2 * time.Second
	// firstOverlap is when the first attempt is late with Host.Overlaps. A load balancer may have passed it to a dead server.
	firstOverlap = 2 * ParallelDelay
	// silentRetry is the time between attempts at a port that stays silent. It is nats.go's Timeout plus its ReconnectWait.
	silentRetry = 4 * time.Second
	// maxQueueTime is the longest wait in the queue of a busy server.
	maxQueueTime = 15 * time.Second
)

// Timeouts has the longest times without progress after TCP has connected.
type Timeouts struct {
	Answer time.Duration // before the server's first data; the attempt is then late
	Login  time.Duration // from then on, until the subscriptions are confirmed; the attempt then fails
}

// Timeouts returns the timeouts for the attempt that has just begun.
func (p *Plan) Timeouts(address string) Timeouts {
	t := Timeouts{Answer: p.lateAfter(address, FirstProgressTimeout), Login: FirstProgressTimeout}
	switch e := p.entry(address); {
	case e.wasDown: // all clients return at once, and one that left the queue would cause the same work again
		t.Login = maxQueueTime
	case e.outcome.isBusy():
		t.Login = doubled(FirstProgressTimeout, e.same, maxQueueTime)
	}
	return t
}

// lateAfter returns when the attempt that has just begun is late. The time doubles with each attempt at the address.
func (p *Plan) lateAfter(address string, first time.Duration) time.Duration {
	return doubled(first, p.entry(address).attempts-1, silentRetry)
}

func doubled(d time.Duration, times int, limit time.Duration) time.Duration {
	return min(d<<min(times, 10), limit)
}
