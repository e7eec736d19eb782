package engine

import (
	"bytes"
	"strings"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/consumer"
	"vigil/internal/protocol/wire"
)

// Handle handles a protocol operation from the broker: a message, or PING or PONG.
func (e *Engine) Handle(op *wire.Op) {
	switch op.Kind {
	case wire.Ping:
		e.out.Data = append(e.out.Data, wire.PongLine...)
		return
	case wire.Msg, wire.HMsg:
	default:
		if e.scheduler.IsStopped() && op.Kind == wire.Pong { // the answer to the PING of Stop
			e.scheduler.FinishOperations()
			e.flushed = true
		}
		return
	}
	switch sid := op.SID; {
	case string(sid) == sidAPI:
		e.handleRequest(op)
	case bytes.HasPrefix(sid, []byte(sidAck)):
		e.handleAck(op)
	case bytes.HasPrefix(sid, []byte(sidFlowControl)):
		e.handleFlowControl(op)
	default:
		if s := e.subs.streamOf(op.SID); s != nil {
			s.publish(op)
		} else if handle := e.subs.listenerOf(op.SID); handle != nil {
			handle(op)
		} else {
			e.refuseLateMessage(op)
		}
	}
	e.scheduler.Relieve()
}

// subscribeAPI subscribes to the subjects for API requests. The broker removes the domain from them.
func (e *Engine) subscribeAPI() {
	e.subs.sub(api.Prefix+">", sidAPI)
}

// handleFlowControl handles an answer to flow control. Its subject is $JS.FC.<stream>.<consumer>.<number>.
func (e *Engine) handleFlowControl(op *wire.Op) {
	names := strings.SplitN(strings.TrimPrefix(string(op.Subject), "$JS.FC."), ".", 3)
	if len(names) < 2 || op.HasNoRespondersStatus() {
		return
	}
	e.scheduler.QueueOf(names[0]).HandleInTurn(op, func(op *wire.Op) {
		if s := e.streams[names[0]]; s != nil && s.consumers.byName[names[1]] != nil {
			c := s.consumers.byName[names[1]]
			c.HandleFlowControl(string(op.Subject), op.Header())
			c.saveChanges()
			c.wake()
		}
	})
}

// handleAck handles a message to an ack subject. That is an ack from a client, or a "no responders"
// status from the broker. The status means that a delivered message reached no subscriber.
func (e *Engine) handleAck(op *wire.Op) {
	a, ok := consumer.ParseAck(op.Subject)
	if !ok {
		return
	}
	s := e.streams[string(a.Stream)]
	if s != nil && s.queue.IsOpen() { // the usual case, which allocates nothing
		s.queue.Begin()
		e.applyAck(s, &a, op)
		s.queue.End()
		return
	}
	e.scheduler.QueueOf(string(a.Stream)).HandleInTurn(op, func(op *wire.Op) {
		a, _ := consumer.ParseAck(op.Subject)
		e.applyAck(e.streams[string(a.Stream)], &a, op)
	})
}

// applyAck does the work of handleAck. s is nil if the stream does not exist.
func (e *Engine) applyAck(s *stream, a *consumer.AckSubject, op *wire.Op) {
	var c *streamConsumer
	if s != nil && !s.isUnreadable() {
		c = s.consumers.byName[string(a.Consumer)]
	}
	switch {
	case c != nil && op.HasNoRespondersStatus():
		c.HandleNoResponders(a)
	case c == nil || !c.Config.HasAcks():
		e.noResponders(op.Reply)
		return
	default:
		m := e.early.mark()
		c.HandleAck(a, op.Reply, op.Payload())
		e.early.afterAck(m, c)
	}
	c.saveChanges()
	c.wake()
}
