package lines_test

import (
	"slices"
	"time"
)

const (
	ms  = time.Millisecond
	sec = time.Second
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// clock is the virtual time. Calls for the same moment keep their order.
type clock struct {
	elapsed time.Duration
	calls   []call // the next one is last, since most new calls are due soon
}

type call struct {
	at time.Duration
	f  func()
}

func (c *clock) now() time.Time { return epoch.Add(c.elapsed) }

func (c *clock) after(d time.Duration, f func()) {
	at, i := c.elapsed+max(d, 0), len(c.calls)
	for i > 0 && c.calls[i-1].at <= at {
		i--
	}
	c.calls = slices.Insert(c.calls, i, call{at, f})
}

func (c *clock) advance(d time.Duration) {
	isOver := false
	c.after(d, func() { isOver = true })
	for !isOver {
		last := len(c.calls) - 1
		next := c.calls[last]
		c.calls, c.elapsed = c.calls[:last], max(next.at, c.elapsed+1) // as on a real clock, no two calls see the same time
		next.f()
	}
}

// timer calls f at the time that was set last. The zero time stops it.
type timer struct {
	clock *clock
	f     func()
	at    time.Time
}

func (t *timer) set(at time.Time) {
	if !at.IsZero() && !at.Equal(t.at) {
		t.clock.after(at.Sub(epoch)-t.clock.elapsed, func() {
			if at.Equal(t.at) {
				t.at = time.Time{}
				t.f()
			}
		})
	}
	t.at = at
}

// queue is a goroutine: it runs calls in order, and at once unless it is blocked. Call run when that may have ended.
type queue struct {
	isBlocked func() bool
	calls     []func() // includes the one that runs
	isRunning bool
}

func (q *queue) push(f ...func()) {
	q.calls = append(q.calls, f...)
	q.run()
}

func (q *queue) run() {
	for !q.isRunning && len(q.calls) > 0 && !q.isBlocked() {
		q.isRunning = true
		q.calls[0]()
		q.calls, q.isRunning = slices.Delete(q.calls, 0, 1), false
	}
}

// pipe is one direction of a TCP connection. A segment is the call that its reader makes.
type pipe struct {
	clock    *clock
	delay    time.Duration
	isCut    func() bool
	isClosed bool
	restarts int // of the sender's machine, which forgets its segments

	resendsOften bool // as after liveness.ResendOften
	resent       int
	gap          time.Duration // before the latest repeat

	upload    time.Duration // what is left of the option slowUpload
	unacked   []func()
	backoff   int
	acked     int64
	arrivedAt time.Duration
	reader    queue
}

func (p *pipe) send(segment func()) {
	restarts := p.restarts
	p.clock.after(p.delay, func() {
		if p.restarts != restarts {
			return
		}
		p.unacked = append(p.unacked, segment)
		if len(p.unacked) == 1 {
			p.transmit()
		}
	})
}

func (p *pipe) isUploading() bool { return p.backoff > 0 && p.upload > 0 }

// maxResendGap is the longest time that Linux waits before it repeats a segment.
const maxResendGap = 120 * sec

// nextGap returns the time until the next attempt, after one has failed.
func (p *pipe) nextGap() time.Duration {
	switch {
	case p.backoff == 0:
		return 200 * ms
	case p.resendsOften:
		return min(2*p.gap, sec)
	}
	return min(2*p.gap, maxResendGap)
}

// transmit doubles its wait after each failure. So a silence can last twice as long as its cut.
func (p *pipe) transmit() {
	switch {
	case p.isClosed, len(p.unacked) == 0:
	case p.isCut():
		p.gap = p.nextGap()
		p.clock.after(p.gap, func() {
			p.backoff++
			p.resent++
			p.transmit()
		})
	case p.isUploading():
		p.upload -= 100 * ms
		p.acked++
		p.arrivedAt = p.clock.elapsed
		p.clock.after(100*ms, p.transmit)
	default:
		p.backoff, p.acked, p.arrivedAt = 0, p.acked+int64(len(p.unacked)), p.clock.elapsed
		p.reader.push(p.unacked...)
		p.unacked = p.unacked[:0]
	}
}
