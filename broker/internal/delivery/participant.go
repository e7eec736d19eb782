package delivery

import (
	"strings"

	"vigil/internal/protocol/wire"
)

// publishForParticipant delivers a message of a participant. A participant sends
// "MSG <subject> <to> …", where <to> is a subject in place of the sid. The message goes to the
// subscribers of <to>, but they receive it with <subject>. So a stream can send a message that was
// published to orders.new to a consumer's inbox.
func (p *publisher) publishForParticipant(op *wire.Op) {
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
	p.isInPlace = r.single && len(op.Content) >= minInPlace
	p.deliverAll(r, op, trustOfParticipant(op), p.client)
	p.isInPlace = false
}

// minInPlace is the size from which a write for one message costs less than its copy into a stage, in bytes.
const minInPlace = 64 << 10

// canSendInPlace reports whether a client takes the content of op unchanged, and its dirty stage s can be written at once.
// A reaction to that write could overtake the output in any other stage.
func (p *publisher) canSendInPlace(s *stage, op *wire.Op) bool {
	isOnlyOutput := len(p.dirty) == 1 && p.dirty[0] == s && s.runs == nil
	return isOnlyOutput && s.to.kind == KindClient && (op.HeaderLen == 0 || s.to.headers.Load())
}

// sendInPlace stages only the line of a message, and sends the stage together with the content.
func (p *publisher) sendInPlace(t *target, op *wire.Op) {
	line, s := *op, t.stage
	line.Content = nil
	p.reserve(s, t.maxSize(&line))
	s.buf = wire.AppendMsg(s.buf, &line, t.sub.SID(), true)
	p.flushWithBody(op.Content)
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
