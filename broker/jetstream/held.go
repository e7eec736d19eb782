package jetstream

import (
	"bytes"

	"vigil/internal/wire"
)

// A new message can depend on the last message of a subject, and finding that can need several steps.
// The stream then holds the message back. It also holds the later ones, to keep their order.

// heldMessages has the messages that wait, oldest first.
type heldMessages struct {
	queue []heldMessage
	bytes int
}

func (h *heldMessages) isEmpty() bool { return len(h.queue) == 0 }

// heldMessage is a message from a publisher or from a remote origin. The sender repeats a lost message. The engine
// never holds its own messages: each must be in the same commit as the operation that caused it, so that operation waits.
type heldMessage struct {
	// prepare does a step of the searches. When it returns true, store is called.
	prepare func() bool
	store   func()
	reply   []byte // of a publisher, or nil
	size    int    // approximate memory, in bytes
}

const (
	// maxHeldBytes limits heldMessages.bytes. Above it, the steps are done at once, which slows the
	// publishers down.
	maxHeldBytes = 8 << 20
	// heldOverhead is the approximate memory for a held message without its subjects and content, in bytes.
	heldOverhead = 384
)

func heldSize(op *wire.Op) int {
	return heldOverhead + len(op.Subject) + len(op.Reply) + len(op.Content)
}

// cloneOp copies a message out of the read buffer.
func cloneOp(op *wire.Op) *wire.Op {
	return &wire.Op{Kind: op.Kind, Subject: bytes.Clone(op.Subject), Reply: bytes.Clone(op.Reply), Content: bytes.Clone(op.Content), HeaderLen: op.HeaderLen}
}

// publish stores a published message and sends the ack, now or in a job.
func (e *engine) publish(s *stream, op *wire.Op) {
	if s.held.isEmpty() && s.preparePublish(op) {
		e.publishNow(s, op)
		return
	}
	held := cloneOp(op)
	s.hold(heldMessage{reply: held.Reply, size: heldSize(held),
		prepare: func() bool { return s.preparePublish(held) }, store: func() { e.publishNow(s, held) }})
}

func (s *stream) hold(m heldMessage) {
	h := &s.held
	if h.isEmpty() {
		s.engine.queueJob(job{s, s.storeHeld, s.refuseHeld})
	}
	h.queue, h.bytes = append(h.queue, m), h.bytes+m.size
	for h.bytes > maxHeldBytes {
		s.storeHeld()
	}
}

// preparePublish does a step of the searches that a published message needs. It returns true if they are done.
func (s *stream) preparePublish(op *wire.Op) bool {
	h := headers(op.Header())
	expects := bytes.Contains(h, []byte(expectedSubjectSeq))
	switch {
	case expects && h.has(expectedSubject) && !s.stored.PrepareLast(filter{string(h.get(expectedSubject))}, searchStep):
		return false
	case s.config.AllowMsgSchedules && !s.stored.PrepareLastOf(h.get(headerScheduler), searchStep):
		return false
	case expects && !s.stored.PrepareLastOf(s.storedSubject(op.Subject), searchStep):
		return false
	}
	return s.prepareStore(op.Subject)
}

// needsPrevious reports whether storing any message needs the previous one of its subject.
func (s *stream) needsPrevious() bool {
	return s.config.AllowMsgCounter || s.transforms.republish != nil || s.schedules.Len() > 0 || s.stored.FindsLastMessages()
}

// prepareStore does a step of the searches that storeMessage needs for a subject, also in the streams
// that store the message again when it is republished. It returns true if they are done.
func (s *stream) prepareStore(subject []byte) bool {
	for hops := 0; s != nil && s.needsPrevious() && hops <= maxRepublishes; hops++ {
		if subject = s.storedSubject(subject); !s.stored.PrepareLastOf(subject, searchStep) {
			return false
		}
		s, subject = s.republishedTo(subject)
	}
	return true
}

// storeHeld stores some of the held messages. It returns true if none is left.
func (s *stream) storeHeld() bool {
	h := &s.held
	for steps := purgeStep; !h.isEmpty(); {
		m := h.queue[0]
		if steps <= 0 || !m.prepare() {
			return false
		}
		h.queue[0] = heldMessage{}
		h.queue, h.bytes = h.queue[1:], h.bytes-m.size
		m.store()
		steps -= 1 + m.size>>10
	}
	return true
}

// refuseHeld sends an error to the publisher of each held message.
func (s *stream) refuseHeld(err *apiError) {
	for _, m := range s.held.queue {
		if !s.config.NoAck {
			s.engine.publishError(m.reply, s.config.Name, err)
		}
	}
	s.held = heldMessages{}
}
