package delivery

import (
	"strings"

	"vigil/broker/internal/service"
	"vigil/internal/protocol/wire"
)

// publishForParticipant delivers a message of a participant. A participant sends
// "MSG <subject> <to> …", where <to> is a subject in place of the sid. The message goes to the
// subscribers of <to>, but they receive it with <subject>. So a stream can send a message that was
// published to orders.new to a consumer's inbox. If lent is not nil, op has a gap in place of that payload.
func (p *publisher) publishForParticipant(op *wire.Op, lent []byte) {
	var r *route
	if isAnswer := op.Reply == nil && string(op.Subject) == string(op.SID); isAnswer {
		r = p.lookupAnswer(op.SID)
	} else {
		r = p.lookup(op.SID)
	}
	r.address(op)
	// With a Tail, deliver would begin the MSG with target.start, which has the route's subject <to>.
	// Without one, deliver builds the MSG from op, with <subject>.
	op.Tail = nil
	if len(op.Payload()) >= service.MinLoan && r.single && takesInPlace(r.plain[0].stage.to, op) {
		p.beginInPlace()
		op.Arg = lent // a message has no other use for Arg
	} else {
		copy(op.Payload(), lent)
	}
	p.deliverAll(r, op, trustOfParticipant(op), p.client)
	p.isInPlace, op.Arg = false, nil
}

// PublishLent is like Handle for a participant's message, whose payload is a [service.Loan].
func (e *Endpoint) PublishLent(op *wire.Op, payload []byte) {
	e.publish.publishForParticipant(op, payload)
}

// takesInPlace reports whether a client gets the content of op unchanged.
func takesInPlace(to *Endpoint, op *wire.Op) bool {
	return to.kind == KindClient && (op.HeaderLen == 0 || to.headers.Load())
}

// beginInPlace makes deliver call sendInPlace. All staged output goes first: a reaction to the message could overtake it,
// and appendNext would copy the message into it.
func (p *publisher) beginInPlace() {
	if len(p.dirty) > 0 {
		p.flush()
	}
	p.isInPlace = true
}

// payload is that of a message which is sent in place. A lent one never changes, so an outbox may keep it.
type payload struct {
	bytes  []byte
	isLent bool
}

// sendInPlace stages only the line and the header of a message, and sends the stage together with the payload.
func (p *publisher) sendInPlace(t *target, op *wire.Op) {
	head, s := *op, t.stage
	head.Content = op.Header()
	p.reserve(s, t.maxSize(&head))
	s.buf = wire.AppendMsg(s.buf, &head, t.sub.SID(), true)
	body := payload{op.Arg, true}
	if op.Arg == nil {
		body = payload{op.Payload(), false}
	}
	p.flushWithBody(body)
}

// streamOf returns the name of the stream that stores a subscription's messages, or "". A participant appends it
// to the sid, see service.Account.Send.
func streamOf(s *Sub) string {
	if !s.Owner.IsParticipant() {
		return ""
	}
	_, name, _ := strings.Cut(s.SID(), ":")
	return name
}

// answerFromParticipant answers a request that has no subscribers, if a participant has an answer. For
// example, clients of an account without streams get an error from the JetStream API. It returns
// false if there is no answer.
func (p *publisher) answerFromParticipant(op *wire.Op) bool {
	if p.client.IsParticipant() {
		return false
	}
	text := p.client.host.Refusal(op.Subject)
	if text != nil {
		p.sendFromBroker(op.Reply, text)
	}
	return text != nil
}
