package jetstream

import (
	"bytes"

	"vigil/internal/wire"
)

// A published message can depend on the last message of a subject, and finding that can need several
// steps. The stream then holds the message back. It also holds the later ones, to keep their order.

// heldMessages has the published messages that wait, oldest first.
type heldMessages struct {
	ops   []*wire.Op
	bytes int
}

// maxHeldBytes limits heldMessages.bytes. Above it, the steps are done at once, which slows the
// publishers down.
const maxHeldBytes = 8 << 20

// heldSize returns the approximate memory for a held message, in bytes.
func heldSize(op *wire.Op) int { return 256 + len(op.Subject) + len(op.Reply) + len(op.Content) }

// publish stores a published message and sends the ack, now or in a job.
func (e *engine) publish(s *stream, op *wire.Op) {
	h := &s.held
	if len(h.ops) == 0 && s.preparePublish(op) {
		e.publishNow(s, op)
		return
	}
	h.ops = append(h.ops, &wire.Op{Kind: op.Kind, Subject: bytes.Clone(op.Subject), Reply: bytes.Clone(op.Reply), Content: bytes.Clone(op.Content), HeaderLen: op.HeaderLen})
	if h.bytes += heldSize(op); len(h.ops) == 1 {
		s.startJob(s.publishHeld, s.refuseHeld)
	}
	for h.bytes > maxHeldBytes {
		s.publishHeld()
	}
}

// preparePublish does a step of the searches that a message needs. It returns true if they are done.
func (s *stream) preparePublish(op *wire.Op) bool {
	h := headers(op.Header())
	expects := bytes.Contains(h, []byte(expectedSubjectSeq))
	if expects && h.has(expectedSubject) && !s.stored.PrepareLast(filter{string(h.get(expectedSubject))}, searchStep) {
		return false
	}
	needsLast := expects || s.config.AllowMsgCounter || s.transforms.republish != nil || s.schedules.Len() > 0
	if !needsLast || s.stored.KnowsAllLast() {
		return true
	}
	msg := newMessage{subject: op.Subject}
	s.transformSubject(&msg)
	return s.stored.PrepareLast(filter{string(msg.subject)}, searchStep)
}

// publishHeld stores some of the held messages. It returns true if none is left.
func (s *stream) publishHeld() bool {
	h := &s.held
	for steps := purgeStep; len(h.ops) > 0; {
		op := h.ops[0]
		if steps <= 0 || !s.preparePublish(op) {
			return false
		}
		h.ops[0] = nil
		h.ops, h.bytes = h.ops[1:], h.bytes-heldSize(op)
		s.engine.publishNow(s, op)
		steps -= 1 + len(op.Content)>>10
	}
	return true
}

// refuseHeld sends an error for each held message.
func (s *stream) refuseHeld(err *apiError) {
	for _, op := range s.held.ops {
		if !s.config.NoAck {
			s.engine.publishError(op.Reply, s.config.Name, err)
		}
	}
	s.held = heldMessages{}
}
