package jetstream

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"syscall"
	"time"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/consumer"
	"vigil/internal/wire"
)

// After a failed write, a store is broken. The session then opens it again, and continues with the
// same connections and consumers. Some output has waited for the failed commit. It is not sent:
// publishers get an error instead of an ack, and consumers deliver the messages again.

// storeFailed closes the broken store and suspends its streams. result is the result of the failed
// commit.
func (s *session) storeFailed(result commitResult) {
	s.service.log.Error("cannot write to the store of the streams; opening it again", "error", result.err)
	s.stopUnreadable() // their consumers in memory may have skipped messages, and must not continue
	for _, c := range s.conns {
		var out []byte
		for _, o := range result.out {
			if o.conn == c {
				out = append(out, o.b...)
			}
		}
		for _, a := range slices.Concat(result.longAnswers, c.engine.longAnswers) {
			if a.account == c.engine.accountName {
				c.engine.out.JSON(a.reply, api.NewHead("stream_info")) // suspend replaces it with an error
			}
		}
		out = append(out, c.engine.out.Data...)
		c.engine.suspend(out, result.err)
	}
	_ = s.shared.disk.Close() // returns the same error, which is already logged
	s.shared.disk = nil
	s.service.broken.Store(true)
}

// reopen opens a broken store again. It does nothing if the store works. run calls it after every
// event, but reopen makes only one attempt every retryAfter.
func (s *session) reopen(now time.Time) {
	if s.dir == nil || s.shared.disk != nil || now.Before(s.reopenAt) { // storeFailed sets disk to nil
		return
	}
	s.reopenAt = now.Add(retryAfter)
	if err := s.openStore(); err != nil {
		s.service.log.Error("cannot open the store of the streams; trying again", "error", err)
		return
	}
	for _, c := range s.conns {
		c.engine.resume()
	}
	s.service.broken.Store(false)
	s.service.log.Info("the store of the streams is open again")
}

// errStoreFailed returns the error for publishers. It has only the system's error from cause, because the rest can
// have paths, also those of other accounts.
func errStoreFailed(cause error) *api.Error {
	if errno := syscall.Errno(0); errors.As(cause, &errno) {
		return api.Errorf(503, 10077, "the store has failed: %v", errno)
	}
	return api.Errorf(503, 10077, "the store has failed")
}

// suspend stops all streams on disk until resume is called. out is the output that was not sent.
// Publishers get cause without its path.
func (e *engine) suspend(out []byte, cause error) {
	e.suspended, e.suspendErr = make(map[string]*stream), errStoreFailed(cause)
	e.out.Data, e.longAnswers = nil, nil
	e.subjectChanges++
	for name, s := range e.streams {
		if s.config.Storage == api.StorageMemory {
			continue
		}
		e.suspended[name] = s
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
	for _, s := range e.suspended {
		for _, c := range s.consumers.byName {
			c.EndRequests("408 Request Timeout") // the client sends another request
		}
	}
	// old operations must not run before those that resume adds
	e.scheduler.FinishOperationsIf(func(name string) bool { return e.streams[name] == nil })
}

// suspendStream ends all work on a stream, but keeps its subscriptions.
func (e *engine) suspendStream(s *stream) {
	delete(e.streams, s.config.Name)
	s.releaseSpace()
	e.scheduler.Remove(&s.expiry)
	s.suspendSources()
	for _, c := range s.consumers.byName {
		e.scheduler.Remove(&c.timer)
	}
}

// undo handles an operation in the output that was not sent. If the operation depends on changes
// that were lost, it must not be sent any more: undo reverts it or sends an error instead, and
// returns true. Otherwise undo returns false.
func (e *engine) undo(op *wire.Op) bool {
	if op.Kind != wire.Msg && op.Kind != wire.HMsg {
		return false
	}
	header, payload := op.Header(), op.Payload()
	a, isDelivery := consumer.ParseAck(op.Reply)
	switch {
	case isDelivery:
		s := e.suspended[string(a.Stream)]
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
	case bytes.HasPrefix(op.Reply, []byte(sourceReplyPrefix)): // a request to an origin
		return false
	case bytes.HasPrefix(header, []byte("NATS/1.0 ")), bytes.HasPrefix(op.SID, []byte("$JS.EVENT.")): // a status, or an event
		return false
	case bytes.Contains(header, []byte("\r\nNats-Last-Sequence: ")) && !bytes.Contains(header, []byte("\r\nNats-Num-Pending: ")):
		// A republished message. It is dropped if its stream may have lost it.
		stream, _ := wire.FindHeader(header, "Nats-Stream")
		return e.suspended[string(stream)] != nil || e.unreadable[string(stream)] != nil
	default:
		return e.undoAnswer(op.SID, payload)
	}
	return true
}

// undoAnswer replaces an answer to a request by an error. It returns false if the answer can still
// be sent, because it is an error already or belongs to a stream in memory.
func (e *engine) undoAnswer(reply, payload []byte) bool {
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
		e.publishError(reply, answer.Stream, e.suspendErr)
	default:
		e.noResponders(reply)
	}
	return true
}

// resume restores the streams after the store was opened again. Consumers that existed before the
// failure continue.
func (e *engine) resume() {
	e.restore(e.disk)
	suspended := e.suspended
	e.suspended = nil
	for name, old := range suspended {
		s := e.streams[name]
		if e.unreadable[name] != nil { // it has taken over the subscriptions
			continue
		}
		if s == nil { // its creation was not committed
			e.unsubscribe(old, nil)
			old.queue.Release()
			continue
		}
		e.unsubscribe(s, s.config.Subjects)
		for _, c := range old.consumers.inOrder {
			s.takeOver(c)
		}
	}
}

// takeOver continues with a consumer from before the failure. If the consumer is on disk, restore
// has already created it again, and takeOver only adds the pull requests of old. If the consumer is
// only in memory, old itself is used again.
func (s *stream) takeOver(old *streamConsumer) {
	e := s.engine
	if !old.IsStored() {
		if replaced := s.consumers.byName[old.Name]; replaced != nil { // its deletion was not committed
			replaced.close()
			e.subscribeAcks(old)
			s.consumers.remove(replaced)
			s.stored.RemoveConsumer(old.Name)
		}
		old.stream = s
		old.Rewind(&s.consumerEnv)
		old.count()
		s.consumers.add(old)
		old.timer.At = e.clock.Now
		e.scheduler.Add(&old.timer)
		return
	}
	c := s.consumers.byName[old.Name]
	if c == nil { // its creation was not committed
		return
	}
	c.TakeOver(&old.State)
	c.saveChanges()
}
