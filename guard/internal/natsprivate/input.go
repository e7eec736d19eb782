package natsprivate

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// maxBatch limits the messages for one call of a MergeFunc, which holds a lock.
	maxBatch = 256
	// backlogPoll is the time between two looks at an input that has a backlog.
	backlogPoll = 100 * time.Microsecond
)

// MergeFunc gets the messages of an Input. It must not wait for the program, and may overwrite
// batch. hasGap is true if nats.go has dropped messages since the last call.
type MergeFunc func(in *Input, batch []*nats.Msg, hasGap bool)

// Input is a subscription of nats.go that passes its messages to a MergeFunc. The MergeFunc never
// waits for the program, so a backlog forms only if CPU time is short. The backlog waits in
// nats.go's own list, which needs no memory while it is empty.
type Input struct {
	// Fixed after construction.
	subFields
	Sub     *nats.Subscription
	merge   MergeFunc
	started chan struct{} // the callback waits until this is closed

	queue *Queue // nil on an extra connection; fixed after Start

	merged atomic.Int64 // the messages for which merge has returned

	// The parts of nats.go's counts that the queue has added. Guarded by mu.
	queued, droppedAtQueue int

	// Owned by the callback.
	batch     []*nats.Msg
	batchSize int
	lost      int // messages that nats.go has dropped before the merge
	hasGap    bool
}

// Subscribe returns an Input whose messages wait for Start. CheckWrites must have succeeded.
func Subscribe(nc *nats.Conn, subject string, merge MergeFunc) (*Input, error) {
	in := &Input{merge: merge, started: make(chan struct{})}
	sub, err := nc.Subscribe(subject, in.collect)
	if err != nil {
		return nil, err
	}
	in.Sub = sub
	in.subFields = fieldsOf(sub)
	return in, nil
}

// Start allows the calls of the MergeFunc. Call it exactly once, even if the input is not needed
// any more.
func (in *Input) Start() { close(in.started) }

// collect is the callback. A batch has only messages that had arrived at its start, so it never
// waits for the server.
func (in *Input) collect(msg *nats.Msg) {
	if len(in.batch) == 0 {
		<-in.started
		in.beginBatch()
	}
	if msg.Sub == nil { // the start message of forwardBarriers
		in.handleStart()
		return
	}
	in.batch = append(in.batch, msg)
	if len(in.batch) < in.batchSize {
		return
	}
	in.merge(in, in.batch, in.hasGap)
	in.merged.Add(int64(len(in.batch)))
	clear(in.batch)
	in.batch = in.batch[:0]
	in.hasGap = false
	if in.queue != nil {
		in.awaitMessage()
	}
}

// beginBatch sets the size of the batch, which ends before a barrier.
func (in *Input) beginBatch() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.batchSize = 1 // the callback's message has left the list
	msg := *in.head
	for msg != nil && !isMarker(msg) && in.batchSize < maxBatch {
		in.batchSize++
		msg = nextLocked(msg)
	}
	if lost := *in.dropped - in.droppedAtQueue; lost > in.lost {
		in.hasGap = true
		in.lost = lost
	}
}

// backlog returns the number of messages in nats.go's list, plus the one in the callback. Earlier
// messages of the batch do not count.
func (in *Input) backlog() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	if *in.isClosed {
		return 0
	}
	return *in.messages - in.queued
}

// AwaitMerged waits until the messages that have arrived at the inputs are merged.
func AwaitMerged(inputs []*Input) {
	goals := make(map[*Input]int64)
	for _, in := range inputs {
		if waiting := in.backlog(); waiting > 0 {
			// The callback may hold up to maxBatch messages that are in neither backlog nor merged.
			goals[in] = in.merged.Load() + int64(waiting) + maxBatch
		}
	}
	for in, goal := range goals {
		for in.backlog() > 0 && in.merged.Load() < goal {
			time.Sleep(backlogPoll)
		}
	}
}

// Denial returns the server's permission violation for the subscription, or nil. nats.go clears it
// at a reconnect.
func (in *Input) Denial() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return *in.denial
}

// MakeSpaceFor sets nats.go's limits to those of q, plus space for a backlog. A slow handler must
// cause drops only after the merge: a gap in one line makes the counts wrong.
func (in *Input) MakeSpaceFor(q *Queue) {
	messages, bytes := q.limits()
	messages = raiseLimit(messages, nats.DefaultSubPendingMsgsLimit)
	bytes = raiseLimit(bytes, nats.DefaultSubPendingBytesLimit)
	_ = in.Sub.SetPendingLimits(messages, bytes) // the subscription may have ended
}

func raiseLimit(limit, by int) int {
	if limit < 0 || limit > math.MaxInt-by {
		return noLimit
	}
	return limit + by
}
