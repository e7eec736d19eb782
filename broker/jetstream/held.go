package jetstream

import (
	"bytes"
	"slices"

	"vigil/broker/internal/store"
	"vigil/internal/wire"
)

// The input of all streams arrives in one queue. So that other streams need not wait, a stream holds its input back
// in these cases, and a job handles it in steps:
//
//   - A new message depends on the last message of a subject, and finding that needs several steps. Later messages
//     wait, too, to keep their order.
//   - The stream's input has caused much work in a short time, for example because thousands of consumers select each
//     message. Then its requests and acks wait, too.
//   - A direct get with multi_last needs several steps to send its messages, and other input could remove them.

// heldInput has the input that waits, oldest first.
type heldInput struct {
	engine *engine
	stream *stream // nil for the requests that concern no stream
	queue  []heldMessage
	bytes  int
	// holdsRequests is set in the last two cases above, until the queue is empty.
	holdsRequests bool
	// steps is the work for the input that was handled at once, while engine.round was equal to round.
	steps int
	round uint64
	// stepsEach is the mean work for a message in the last step.
	stepsEach int
}

// heldMessage is a request, an ack, or a message from a publisher or from a remote origin. The sender repeats a lost
// message. The engine never holds its own messages: each must be in the same commit as the operation that caused it,
// so that operation waits.
type heldMessage struct {
	// prepare does a step of the searches. When it returns true, handle is called. prepare can be nil.
	prepare func() bool
	handle  func()
	// refuse is called instead if the stream was deleted or its store has failed. It can be nil.
	refuse func(*apiError)
	size   int  // approximate memory, in bytes
	alone  bool // see runAlone
}

const (
	// maxInputWork limits heldInput.steps, and the work of one step. It is enough for one read of small messages,
	// unless they are costly.
	maxInputWork = 4 * store.Millisecond
	// Above these limits for the held input, the steps are done at once, which slows the publishers down. The
	// limit for the work is low because timeouts, such as ack_wait, keep running while acks and requests wait.
	maxHeldBytes = 8 << 20
	maxHeldWork  = 1000 * store.Millisecond
	// heldOverhead is the approximate memory for a held message without its subjects and content, in bytes.
	heldOverhead = 384
	// heldWork is the work to handle a held message, apart from the work that the meter counts anyway.
	heldWork = 4
)

func heldSize(op *wire.Op) int {
	return heldOverhead + len(op.Subject) + len(op.Reply) + len(op.Content)
}

// cloneOp copies a message out of the read buffer.
func cloneOp(op *wire.Op) *wire.Op {
	return &wire.Op{Kind: op.Kind, Subject: bytes.Clone(op.Subject), Reply: bytes.Clone(op.Reply), Content: bytes.Clone(op.Content), HeaderLen: op.HeaderLen}
}

func (h *heldInput) isEmpty() bool { return len(h.queue) == 0 }

// heldFor returns the held input of a stream. s can be nil.
func (e *engine) heldFor(s *stream) *heldInput {
	if s == nil {
		return &e.held
	}
	return &s.held
}

// isBusy reports whether all further input must be held.
func (h *heldInput) isBusy() bool {
	return h.holdsRequests || h.round == h.engine.round && h.steps >= maxInputWork
}

// count adds the work for input that was handled at once. start is the value of the meter before that.
func (h *heldInput) count(start int64) {
	e := h.engine
	if h.round != e.round {
		h.round, h.steps = e.round, 0
	}
	h.steps += e.meter.Since(start)
}

// add holds a message after all others.
func (h *heldInput) add(m heldMessage) {
	h.holdsRequests = h.isBusy()
	h.insert(len(h.queue), m)
	for h.bytes > maxHeldBytes || h.holdsRequests && len(h.queue) > maxHeldWork/max(h.stepsEach, 1) {
		h.step()
	}
}

// addRequest holds a request or an ack. handle is also called if the stream is gone, and must then send the error.
func (h *heldInput) addRequest(size int, handle func()) {
	h.add(heldMessage{handle: handle, refuse: func(*apiError) { handle() }, size: size})
}

// runAlone calls step until it returns true. Until then, all input waits, and so do the stream's mirror and sources.
func (h *heldInput) runAlone(step func() (done bool), refuse func(*apiError)) {
	h.holdsRequests = true
	h.insert(0, heldMessage{prepare: step, handle: func() {}, refuse: refuse, alone: true})
}

func (h *heldInput) runsAlone() bool { return !h.isEmpty() && h.queue[0].alone }

func (h *heldInput) insert(i int, m heldMessage) {
	if h.isEmpty() {
		h.engine.queueJob(job{stream: h.stream, step: h.step, end: h.refuseAll, essential: true})
	}
	h.queue, h.bytes = slices.Insert(h.queue, i, m), h.bytes+m.size
}

// step handles some of the held messages. It returns true if none is left.
func (h *heldInput) step() bool {
	meter := h.engine.meter
	start, budget := meter.Work(), meter.Budget(maxInputWork)
	for handled := 1; !h.isEmpty(); handled++ {
		if err := h.stream.goneError(); err != nil { // for example, a held request has deleted it
			h.refuseAll(err)
			break
		}
		m := h.queue[0]
		if budget.Spent() || m.prepare != nil && !m.prepare() {
			return false
		}
		h.queue[0] = heldMessage{}
		h.queue, h.bytes = h.queue[1:], h.bytes-m.size
		meter.Add(heldWork)
		m.handle()
		h.stepsEach = meter.Since(start) / handled
	}
	h.holdsRequests, h.stepsEach = false, 0
	return true
}

// refuseAll refuses each held message. If there are many, a job does most of the work.
func (h *heldInput) refuseAll(err *apiError) {
	e, queue := h.engine, h.queue
	h.queue, h.bytes, h.holdsRequests = nil, 0, false
	step := func() (done bool) {
		for budget := e.newStep(); len(queue) > 0 && !budget.Spent(); queue = queue[1:] {
			if e.meter.Add(2 * heldWork); queue[0].refuse != nil {
				queue[0].refuse(err)
			}
		}
		return len(queue) == 0
	}
	if !step() {
		e.queueJob(job{step: step, essential: true})
	}
}
