package jetstream

//vigil:pure

import (
	"strings"

	"vigil/internal/wire"
)

// handleFlowControl handles an answer to flow control. Its subject is $JS.FC.<stream>.<consumer>.<number>.
func (e *engine) handleFlowControl(op *wire.Op) {
	names := strings.SplitN(strings.TrimPrefix(string(op.Subject), "$JS.FC."), ".", 3)
	if len(names) < 2 || isNoResponders(op) {
		return
	}
	e.scheduler.QueueOf(names[0]).HandleInTurn(op, func(op *wire.Op) {
		if s := e.streams[names[0]]; s != nil && s.consumers.byName[names[1]] != nil {
			c := s.consumers.byName[names[1]]
			c.handleFlowControl(string(op.Subject), op.Header())
			c.saveChanges()
			c.wake()
		}
	})
}

// handleAck handles a message to an ack subject. That is an ack from a client, or a "no responders"
// status from the broker. The status means that a delivered message reached no subscriber.
func (e *engine) handleAck(op *wire.Op) {
	a, ok := parseAck(op.Subject)
	if !ok {
		return
	}
	s := e.streams[string(a.stream)]
	if s != nil && s.queue.IsOpen() { // the usual case, which allocates nothing
		s.queue.Begin()
		e.applyAck(s, &a, op)
		s.queue.End()
		return
	}
	e.scheduler.QueueOf(string(a.stream)).HandleInTurn(op, func(op *wire.Op) {
		a, _ := parseAck(op.Subject)
		e.applyAck(e.streams[string(a.stream)], &a, op)
	})
}

// applyAck does the work of handleAck. s is nil if the stream does not exist.
func (e *engine) applyAck(s *stream, a *ackSubject, op *wire.Op) {
	var c *streamConsumer
	if s != nil && !s.isUnreadable() {
		c = s.consumers.byName[string(a.consumer)]
	}
	switch {
	case c != nil && isNoResponders(op):
		c.handleNoResponders(a)
	case c == nil || !c.config.HasAcks():
		e.noResponders(op.Reply)
		return
	default:
		c.handleAck(a, op.Reply, op.Payload())
	}
	c.saveChanges()
	c.wake()
}
