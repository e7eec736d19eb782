package jetstream

import (
	"bytes"
	"slices"

	"vigil/internal/wire"
)

// The input of all streams arrives in one queue. So that other streams need not wait, a stream holds its input back
// in two cases, and a job handles it in steps:
//
//   - A new message depends on the last message of a subject, and finding that needs several steps. Later messages
//     wait, too, to keep their order.
//   - The stream's input has caused much work in a short time, for example because thousands of consumers select each
//     message. Then its requests and acks wait, too.

// heldInput has the input that waits, oldest first.
type heldInput struct {
	engine *engine
	stream *stream // nil for the requests that concern no stream
	queue  []heldMessage
	bytes  int
	// holdsRequests is set in the second case above, until the queue is empty.
	holdsRequests bool
	// steps is the work for the input that was handled at once, while engine.round was equal to round.
	steps int
	round uint64
}

// heldMessage is a request, an ack, or a message from a publisher or from a remote origin. The sender repeats a lost
// message. The engine never holds its own messages: each must be in the same commit as the operation that caused it,
// so that operation waits.
type heldMessage struct {
	// prepare does a step of the searches. When it returns true, store is called. prepare can be nil.
	prepare func() bool
	store   func()
	// refuse is called instead if the stream was deleted or its store has failed. It can be nil.
	refuse func(*apiError)
	size   int // approximate memory, in bytes
}

const (
	// maxInputSteps limits heldInput.steps. It is enough for one read of small messages, unless they are costly.
	maxInputSteps = 4 * searchStep
	// maxHeldBytes limits heldInput.bytes. Above it, the steps are done at once, which slows the
	// publishers down.
	maxHeldBytes = 8 << 20
	// heldOverhead is the approximate memory for a held message without its subjects and content, in bytes.
	heldOverhead = 384
	// heldSteps is the work to handle a held message, apart from the work that the meter counts anyway.
	heldSteps = 4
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
	return h.holdsRequests || h.round == h.engine.round && h.steps >= maxInputSteps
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
	for h.bytes > maxHeldBytes {
		h.step()
	}
}

// addRequest holds a request or an ack. handle is also called if the stream is gone, and must then send the error.
func (h *heldInput) addRequest(size int, handle func()) {
	h.add(heldMessage{store: handle, refuse: func(*apiError) { handle() }, size: size})
}

func (h *heldInput) insert(i int, m heldMessage) {
	if h.isEmpty() {
		h.engine.queueJob(job{h.stream, h.step, h.refuseAll})
	}
	h.queue, h.bytes = slices.Insert(h.queue, i, m), h.bytes+m.size
}

// step handles some of the held messages. It returns true if none is left.
func (h *heldInput) step() bool {
	for budget := h.engine.newStep(); !h.isEmpty(); {
		if h.stream != nil && h.engine.streams[h.stream.config.Name] != h.stream { // a held request has deleted it
			h.refuseAll(errNoStream)
			break
		}
		m := h.queue[0]
		if budget.Spent() || m.prepare != nil && !m.prepare() {
			return false
		}
		h.queue[0] = heldMessage{}
		h.queue, h.bytes = h.queue[1:], h.bytes-m.size
		h.engine.meter.Add(heldSteps)
		m.store()
	}
	h.holdsRequests = false
	return true
}

// refuseAll refuses each held message.
func (h *heldInput) refuseAll(err *apiError) {
	queue := h.queue
	h.queue, h.bytes, h.holdsRequests = nil, 0, false
	for _, m := range queue {
		if m.refuse != nil {
			m.refuse(err)
		}
	}
}
