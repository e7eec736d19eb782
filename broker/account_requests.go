package broker

import (
	"cmp"
	"sync"
	"time"

	"vigil/internal/protocol/wire"
)

// trackedRequests are the open requests to services of other accounts that the broker must remember: those
// whose latency it measures, and those to a service with a [Replies].Timeout. Other requests need no memory,
// see appendReply.
type trackedRequests struct {
	// mu may be held while the lock of accounts or of a routing table is taken, but not the other way round.
	mu      sync.Mutex
	open    map[uint64]*trackedRequest
	lastID  uint64
	size    int       // of the open requests, in bytes
	warned  time.Time // when the log last had a warning about maxTrackedSize
	stopped bool
}

// trackedRequest is an open request. Its fields never change.
type trackedRequest struct {
	id      uint64 // is a part of the reply subject
	size    int
	timeout time.Duration
	several bool // the service may reply several times
	timer   *time.Timer
	sample  *latencySample // nil if the latency is not measured
}

const (
	// maxTrackedSize limits the memory for open requests, in bytes. Further requests are delivered, but
	// not tracked.
	maxTrackedSize = 32 << 20
	// These are the sizes of an open request and of each of its headers without their texts, in bytes.
	trackedOverhead, headerOverhead = 640, 64
	// defaultReplyTimeout is how long the broker waits for the reply to a measured request, as in nats-server.
	defaultReplyTimeout = 2 * time.Minute
)

// trackRequest is called before a request from the account from follows a link. It returns the ID of the
// open request, or 0 if the request is not tracked.
func (a *accounts) trackRequest(requester describer, l *accountLink, from *accountState, op *wire.Op) (id uint64) {
	sample := sampleLatency(requester, l, from, op)
	switch {
	case len(op.Reply) == 0 && sample != nil:
		a.publishLatency(sample, noReplySubject, nil)
		return 0
	case len(op.Reply) == 0 || sample == nil && l.replies.Timeout == 0:
		return 0
	}
	r := &trackedRequest{size: trackedOverhead, timeout: cmp.Or(l.replies.Timeout, defaultReplyTimeout), several: l.replies.Several, sample: sample}
	if sample != nil {
		r.size += len(op.Reply) + len(sample.header)*headerOverhead + op.HeaderLen
	}
	t := &a.requests
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped {
		return 0
	}
	if t.size+r.size > maxTrackedSize {
		if now := time.Now(); now.Sub(t.warned) >= time.Minute {
			t.warned = now
			a.log.Warn("too many open requests to other accounts: latency and response_threshold have no effect on further ones", "account", l.to.name)
		}
		return 0
	}
	if t.open == nil {
		t.open = make(map[uint64]*trackedRequest)
	}
	t.lastID++
	r.id, t.size, t.open[t.lastID] = t.lastID, t.size+r.size, r
	// The timer's goroutine does nothing after stop, which waits for it by the lock.
	r.timer = time.AfterFunc(r.timeout, func() { a.failRequest(r.id, serviceTimeout) })
	return r.id
}

// acceptReply reports whether a reply to a tracked request may be delivered.
func (a *accounts) acceptReply(responder describer, id uint64, reply *wire.Op) bool {
	t := &a.requests
	t.mu.Lock()
	r := t.open[id]
	switch {
	case r == nil:
	case r.several && reply.HeaderLen+len(reply.Payload()) > 0: // an empty message is the last one
		r.timer.Reset(r.timeout)
	default:
		t.removeLocked(r)
	}
	t.mu.Unlock()
	if r != nil && r.sample != nil {
		a.publishLatency(r.sample, replied, responder)
	}
	return r != nil
}

// failRequest ends a request without a reply. It does nothing if the request has already ended.
func (a *accounts) failRequest(id uint64, status latencyStatus) {
	t := &a.requests
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.open[id]
	if r == nil {
		return
	}
	t.removeLocked(r)
	if r.sample != nil {
		a.publishLatency(r.sample, status, nil)
	}
}

func (t *trackedRequests) isOpen(id uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open[id] != nil
}

func (t *trackedRequests) removeLocked(r *trackedRequest) {
	r.timer.Stop()
	delete(t.open, r.id)
	t.size -= r.size
}

// stop ends all open requests, and prevents further ones.
func (t *trackedRequests) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	for _, r := range t.open {
		t.removeLocked(r)
	}
}
