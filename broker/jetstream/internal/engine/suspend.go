package engine

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/consumer"
	"vigil/internal/protocol/wire"
)

// After a failed write, a store is broken. The session then opens it again, and continues with the
// same connections and consumers. Some output has waited for the failed commit. It is not sent:
// publishers get an error instead of an ack, and consumers deliver the messages again.

// Suspend stops all streams on disk until Resume is called. out is the output that was not sent.
// Publishers get cause without its path.
func (e *Engine) Suspend(out []byte, cause error) {
	e.suspended = suspension{streams: make(map[string]*stream), err: api.StoreFailed(cause)}
	e.out.Data, e.out.Long = nil, nil
	e.subs.streamsChanged()
	for name, s := range e.streams {
		if s.config.Storage == api.StorageMemory {
			continue
		}
		e.suspended.streams[name] = s
		e.suspendStream(s)
	}
	parser := wire.Parser{Side: wire.FromParticipant, MaxPayload: math.MaxInt32}
	for len(out) > 0 {
		var op wire.Op
		n, err := parser.Next(out, &op)
		if err != nil || n == 0 {
			panic(fmt.Sprintf("jetstream: cannot parse own output: %v", err))
		}
		if !e.undo(&op) {
			e.out.Data = append(e.out.Data, out[:n]...)
		}
		out = out[n:]
	}
	for _, s := range e.suspended.streams {
		for _, c := range s.consumers.byName {
			c.EndRequests("408 Request Timeout") // the client sends another request
		}
	}
	// old operations must not run before those that Resume adds
	e.scheduler.FinishOperationsIf(func(name string) bool { return e.streams[name] == nil })
}

// suspendStream ends all work on a stream, but keeps its subscriptions.
func (e *Engine) suspendStream(s *stream) {
	delete(e.streams, s.config.Name)
	s.releaseSpace()
	e.scheduler.Remove(&s.expiry)
	s.sources.suspend()
	for _, c := range s.consumers.byName {
		e.scheduler.Remove(&c.timer)
	}
}

// undo handles an operation in the output that was not sent. If the operation depends on changes
// that were lost, it must not be sent any more: undo reverts it or sends an error instead, and
// returns true. Otherwise undo returns false.
func (e *Engine) undo(op *wire.Op) bool {
	if op.Kind != wire.Msg && op.Kind != wire.HMsg {
		return false
	}
	header, payload := op.Header(), op.Payload()
	a, isDelivery := consumer.ParseAck(op.Reply)
	switch {
	case isDelivery:
		s := e.suspended.stream(string(a.Stream))
		if s == nil {
			return e.unreadable[string(a.Stream)] != nil
		}
		if c := s.consumers.byName[string(a.Consumer)]; c != nil {
			c.NotSent(&a, op)
		}
	case bytes.HasPrefix(header, []byte("NATS/1.0 100")):
		// A heartbeat, or a request for flow control. It is dropped, and the consumer sends others
		// later.
	case bytes.HasPrefix(op.SID, []byte("$JS.FC.")):
		// The answer of a mirror or source to flow control. It would ack messages whose copies are lost.
	case string(op.SID) == auditSubject:
		// It may report a success, but the client gets an error.
	case bytes.HasPrefix(op.Reply, []byte(sourceReplyPrefix)): // a request to an origin
		return false
	case bytes.HasPrefix(header, []byte("NATS/1.0 ")), bytes.HasPrefix(op.SID, []byte("$JS.EVENT.")): // a status, or an event
		return false
	case bytes.Contains(header, []byte("\r\nNats-Last-Sequence: ")) && !bytes.Contains(header, []byte("\r\nNats-Num-Pending: ")):
		// A republished message. It is dropped if its stream may have lost it.
		stream, _ := wire.FindHeader(header, "Nats-Stream")
		return e.suspended.has(string(stream)) || e.unreadable[string(stream)] != nil
	default:
		return e.undoAnswer(op.SID, payload)
	}
	return true
}

// undoAnswer replaces an answer to a request by an error. It returns false if the answer can still
// be sent, because it is an error already or belongs to a stream in memory.
func (e *Engine) undoAnswer(reply, payload []byte) bool {
	var answer struct {
		Type, Stream string
		Error        *api.Error
	}
	_ = json.Unmarshal(payload, &answer) // answers without JSON have none of these fields
	switch {
	case answer.Error != nil, e.streams[answer.Stream] != nil:
		return false
	case answer.Type != "": // an answer of the API
		e.out.JSON(reply, api.Head{Type: answer.Type, Error: api.ErrUnavailable})
	case answer.Stream != "": // the ack of a published message
		e.publishError(reply, answer.Stream, e.suspended.err)
	default:
		e.noResponders(reply)
	}
	return true
}

// Resume restores the streams after the store was opened again. Consumers that existed before the
// failure continue.
func (e *Engine) Resume() {
	e.restore(e.Disk)
	suspended := e.suspended.streams
	e.suspended = suspension{}
	for name, old := range suspended {
		s := e.streams[name]
		if e.unreadable[name] != nil { // it has taken over the subscriptions
			continue
		}
		if s == nil { // its creation was not committed
			e.subs.unsubscribe(old, nil)
			old.queue.Release()
			continue
		}
		e.subs.unsubscribe(s, s.config.Subjects)
		for _, c := range old.consumers.inOrder {
			s.takeOver(c)
		}
	}
}

// takeOver continues with a consumer from before the failure. If the consumer is on disk, restore
// has already created it again, and takeOver only adds the pull requests of old. If the consumer is
// only in memory, old itself is used again.
func (s *stream) takeOver(old *streamConsumer) {
	if !old.IsStored() {
		if replaced := s.consumers.byName[old.Name]; replaced != nil { // its deletion was not committed
			replaced.close()
			old.subscribeAcks()
			s.consumers.remove(replaced)
			s.stored.RemoveConsumer(old.Name)
		}
		old.stream = s
		old.Rewind(&s.consumerEnv)
		old.count()
		s.consumers.add(old)
		old.countMemory()
		old.timer.At = s.clock.Now
		s.scheduler.Add(&old.timer)
		return
	}
	c := s.consumers.byName[old.Name]
	if c == nil { // its creation was not committed
		return
	}
	c.TakeOver(&old.State)
	c.saveChanges()
}
