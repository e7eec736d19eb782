package broker

import (
	"errors"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"vigil/broker/internal/throttle"
)

// loginCalls has the slots for the calls of a custom Login. It measures each call, and adjusts their number.
type loginCalls struct {
	// Fixed after construction.
	slots      *throttle.Slots
	log        *slog.Logger
	threadTime func() (time.Duration, error)

	warnOnce sync.Once

	mu    sync.Mutex
	limit callLimit // guarded by mu
}

// newLoginCalls returns maxLoginCalls slots for good if threadTime fails.
func newLoginCalls(log *slog.Logger, cpus int, threadTime func() (time.Duration, error)) *loginCalls {
	_, err := threadTime()
	limit := callLimit{cpus: cpus, isKnown: err != nil}
	return &loginCalls{slots: throttle.NewSlots(limit.calls(), throttle.OldestFirst), log: log, threadTime: threadTime, limit: limit}
}

// run makes a call that has a slot.
func (c *loginCalls) run(call func()) {
	c.mu.Lock()
	wait := c.limit.overdueAfter()
	c.mu.Unlock()
	timer := time.AfterFunc(wait, func() { c.update((*callLimit).recordOverdue) })
	used := c.measure(call)
	wasOverdue := !timer.Stop()
	c.update(func(l *callLimit) { l.recordEnd(used, wasOverdue) })
}

// measure makes a call, and returns the CPU time of its goroutine. That is 0 if the system does not report it.
func (c *loginCalls) measure(call func()) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before, err := c.threadTime()
	if err != nil && !errors.Is(err, errNoThreadTime) {
		c.warnOnce.Do(func() {
			c.log.Warn("cannot measure the CPU time of Config.Login: if it compares hashes, it must limit its own calls", "error", err)
		})
	}
	call()
	after, _ := c.threadTime()
	return after - before
}

// errNoThreadTime is the error of threadTime on systems other than Linux.
var errNoThreadTime = errors.New("this system does not report the CPU time of a thread")

func (c *loginCalls) update(change func(*callLimit)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.limit)
	c.slots.Resize(c.limit.calls())
}
