package guard

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/merge"
)

const (
	// maxBatch limits the messages that an input merges while it holds the merger's lock.
	maxBatch = 256
	// backlogPoll is the time between two looks at an input that has a backlog.
	backlogPoll = 100 * time.Microsecond
)

// input is a subscription of nats.go on one side. Its callback merges the messages, and never waits for the program. So
// only a lack of CPU time causes a backlog. That is in nats.go's list, which needs no memory while it is empty.
type input struct {
	// Fixed after construction.
	subFields
	sub   *nats.Subscription
	merge func(in *input, batch []*nats.Msg, hasGap bool)
	ready chan struct{} // the callback waits until this is closed

	barriersTo *messageQueue // nil on the extra connection; set before ready is closed

	merged atomic.Int64

	// The parts of nats.go's counts that a messageQueue has added. Guarded by mu.
	queued, droppedAtQueue int

	// Owned by the callback.
	batch     []*nats.Msg
	batchSize int
	lost      int // messages that nats.go has dropped before the merge
	hasGap    bool
}

// subscribeInput subscribes for s. The caller must close ready when the merger has the result.
func (m *merger) subscribeInput(nc *nats.Conn, s *mergedSub, from merge.Side) (*input, error) {
	in := &input{ready: make(chan struct{})}
	in.merge = func(in *input, batch []*nats.Msg, hasGap bool) { m.receive(s, from, in, batch, hasGap) }
	sub, err := nc.Subscribe(s.subject, in.collect)
	if err != nil {
		return nil, err
	}
	in.sub, in.subFields = sub, fieldsOf(sub)
	return in, nil
}

// collect is the callback. A batch has only messages that had arrived at its start, so it never waits for the server.
func (in *input) collect(msg *nats.Msg) {
	if len(in.batch) == 0 {
		<-in.ready
		in.beginBatch()
	}
	if msg.Sub == nil { // from forwardBarriers
		in.awaitMessage(true)
		return
	}
	in.batch = append(in.batch, msg)
	if len(in.batch) < in.batchSize {
		return
	}
	in.merge(in, in.batch, in.hasGap)
	in.merged.Add(int64(len(in.batch)))
	clear(in.batch)
	in.batch, in.hasGap = in.batch[:0], false
	in.awaitMessage(false)
}

// beginBatch sets the size of the batch, which ends before a barrier.
func (in *input) beginBatch() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.batchSize = 1
	for msg := *in.head; msg != nil && !isMarker(msg) && in.batchSize < maxBatch; msg = nextInList(msg) {
		in.batchSize++
	}
	if lost := *in.dropped - in.droppedAtQueue; lost > in.lost {
		in.hasGap, in.lost = true, lost
	}
}

// backlog returns the number of messages that the callback has not finished.
func (in *input) backlog() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	if *in.isClosed {
		return 0
	}
	return *in.messages - in.queued
}

// awaitMerged waits until the messages that have arrived at the inputs are merged.
func awaitMerged(inputs []*input) {
	goals := make(map[*input]int64)
	for _, in := range inputs {
		if waiting := in.backlog(); waiting > 0 {
			goals[in] = in.merged.Load() + int64(waiting) + maxBatch // an incomplete batch is in neither count
		}
	}
	for in, goal := range goals {
		for in.backlog() > 0 && in.merged.Load() < goal {
			time.Sleep(backlogPoll)
		}
	}
}

// setLimits makes space for a backlog in addition to a full queue with these limits. A slow handler must cause drops only
// after the merge: a gap in one line makes the counts wrong.
func (in *input) setLimits(messages, bytes int) {
	add := func(limit, backlog int) int {
		if limit < 0 || limit > math.MaxInt-backlog {
			return -1
		}
		return limit + backlog
	}
	// The subscription may have ended.
	_ = in.sub.SetPendingLimits(add(messages, nats.DefaultSubPendingMsgsLimit), add(bytes, nats.DefaultSubPendingBytesLimit))
}
