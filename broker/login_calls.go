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
	slots    *throttle.Slots
	log      *slog.Logger
	newClock func() (cpuClock, error) // as newThreadClock

	warnOnce sync.Once

	mu    sync.Mutex
	limit callLimit // guarded by mu
}

// cpuClock returns the CPU time that a thread has used since the clock was made. Any goroutine may call it.
type cpuClock func() time.Duration

// errNoThreadClock is the error of newThreadClock on systems other than Linux.
var errNoThreadClock = errors.New("this system does not report the CPU time of a thread")

// newLoginCalls uses the fixed limit maxLoginCalls if newClock fails.
func newLoginCalls(log *slog.Logger, cpus int, newClock func() (cpuClock, error)) *loginCalls {
	_, err := newClock()
	limit := callLimit{cpus: cpus, isKnown: err != nil}
	slots := throttle.NewSlots(limit.calls(), throttle.OldestFirst)
	return &loginCalls{slots: slots, log: log, newClock: newClock, limit: limit}
}

// runningCall is a call in progress. loginCalls.mu guards it.
type runningCall struct {
	clock            cpuClock
	timer            *time.Timer
	checked          time.Duration // the clock at the last check
	isIdle, hasEnded bool
}

// run makes a call that has a slot.
func (c *loginCalls) run(call func()) {
	runtime.LockOSThread() // the clock is that of a thread
	defer runtime.UnlockOSThread()
	clock, err := c.newClock()
	if err != nil {
		c.warnOnce.Do(func() { c.warn(err) })
		call()
		return
	}
	r := &runningCall{clock: clock}
	c.update(func(l *callLimit) { r.timer = time.AfterFunc(l.checkAfter(), func() { c.update(r.check) }) })
	call()
	c.update(r.end)
}

func (r *runningCall) check(l *callLimit) {
	if r.hasEnded {
		return
	}
	used := r.clock()
	if used-r.checked < minCallWork {
		r.isIdle = true
		l.recordIdle()
		return
	}
	r.checked = used
	r.timer.Reset(l.checkAfter())
}

func (r *runningCall) end(l *callLimit) {
	r.hasEnded = true
	r.timer.Stop()
	l.recordEnd(r.clock(), r.isIdle)
}

func (c *loginCalls) update(change func(*callLimit)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.limit)
	c.slots.Resize(c.limit.calls())
}

func (c *loginCalls) warn(err error) {
	if !errors.Is(err, errNoThreadClock) {
		c.log.Warn("cannot measure the CPU time of Config.Login: if it compares hashes, it must limit its own calls", "error", err)
	}
}
