package repeat

import (
	"sync"
	"sync/atomic"
	"time"
)

// State shows whether a connection can carry repeats.
type State uint8

// The states.
const (
	Connected State = iota
	Lost            // repeats wait
	Closing         // closed or draining: there are no more repeats
)

// Conn is the connection that the attempts use. Its methods must not wait.
type Conn interface {
	State() State
	// Done returns a channel that is closed when the connection is closed for good.
	Done() <-chan struct{}
	// ErrClosed returns the error for a call that the state Closing has ended.
	ErrClosed() error
	// IsTemporary reports whether another attempt may succeed after err.
	IsTemporary(err error) bool
}

// Repeater is the state that all calls on one connection share. The zero value is ready to use.
type Repeater struct {
	repeats atomic.Int64

	once    sync.Once
	spent   chan struct{} // the pool: a send takes a repeat, so calls wait for one in order
	watcher chan struct{} // has a token while a call polls a lost connection; the other calls wait here

	mu sync.Mutex

	// Guarded by mu.
	history       history
	waiting       int  // calls that wait for the pool
	hasTrialTimer bool // a timer will call allowTrial
}

// Repeats returns the number of attempts so far, without the first one of each call.
func (r *Repeater) Repeats() int64 { return r.repeats.Load() }

func (r *Repeater) init() {
	r.spent = make(chan struct{}, poolSize)
	r.watcher = make(chan struct{}, 1)
}

// addAnswer records the result of a call, whose attempt began at started.
func (r *Repeater) addAnswer(started time.Time, wait time.Duration) {
	r.mu.Lock()
	r.history.addAnswer(answer{started: started, arrived: time.Now()}, wait)
	r.mu.Unlock()
	r.refill(repeatsPerAnswer)
}

func (r *Repeater) addCall() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.lastCall = time.Now()
}

func (r *Repeater) addLost() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.lastLost = time.Now()
}

func (r *Repeater) addRefusal() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.addRefusal(time.Now())
}

func (r *Repeater) addTimeout(p plan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.addTimeout(time.Now(), p)
}

func (r *Repeater) isSilent() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.history.isSilent
}

func (r *Repeater) holdUntil(started time.Time, wait time.Duration) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.history.holdUntil(started, wait)
}

// addWaiting changes the number of calls that wait for the pool.
func (r *Repeater) addWaiting(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting += n
	if r.waiting > 0 && !r.hasTrialTimer {
		r.hasTrialTimer = true
		time.AfterFunc(trialInterval, r.allowTrial)
	}
}

// allowTrial runs every trialInterval until the pool is full, so that a later call finds no trace of an outage.
func (r *Repeater) allowTrial() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waiting == 0 && len(r.spent) == 0 {
		r.hasTrialTimer = false
		return
	}
	if r.history.needsTrial(time.Now()) {
		r.refill(1)
	}
	time.AfterFunc(trialInterval, r.allowTrial)
}

// refill puts n repeats into the pool, as far as it has space.
func (r *Repeater) refill(n int) {
	for range n {
		select {
		case <-r.spent:
		default:
		}
	}
}
