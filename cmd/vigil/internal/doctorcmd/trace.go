package doctorcmd

import (
	"context"
	"crypto/rand"
	"errors"

	"vigil/internal/programs/doctor"
	"vigil/internal/subject"
	"vigil/publisher"
)

// trace asks the server where a message to the subject would go. It returns nil if the server cannot answer.
func (src *sources) trace(ctx context.Context) *doctor.Trace {
	if src.cannotTrace || subject.Check(src.subject) != nil { // a message cannot have wildcards
		return nil
	}
	// A server that does not know traces would deliver the message. So the first one goes to the doctor's own
	// inbox. The errors need no report: without a trace, the diagnosis reports a gap.
	inbox := func() string { return src.conn.InboxPrefix() + "." + rand.Text() }
	own := inbox()
	if _, err := src.traceMessage(ctx, own, own); err != nil {
		src.cannotTrace = src.connectionLoss() == ""
		return nil
	}
	trace, err := src.traceMessage(ctx, src.subject, inbox())
	src.cannotTrace = err != nil && src.connectionLoss() == ""
	return trace
}

// traceMessage publishes an empty message that the server must only trace, and receives the trace at inbox.
func (src *sources) traceMessage(ctx context.Context, subj, inbox string) (_ *doctor.Trace, err error) {
	if src.tracer == nil {
		if src.tracer, err = src.conn.Subscriber(ctx, doctor.Name); err != nil {
			return nil, err
		}
	}
	traces, err := src.tracer.Subscribe(inbox)
	if err != nil {
		return nil, err
	}
	defer traces.Unsubscribe()
	if err := src.tracer.Flush(ctx); err != nil {
		return nil, err
	}
	m := &publisher.Msg{Subject: subj, Header: map[string][]string{"Nats-Trace-Dest": {inbox}, "Nats-Trace-Only": {"true"}}}
	if err := src.pub.PublishMsgSync(ctx, m); err != nil {
		return nil, err
	}
	for m, err := range traces.Messages(ctx) {
		if err != nil {
			return nil, err
		}
		if len(m.Data) == 0 {
			return nil, errors.New("the server has delivered the message")
		}
		if trace, err := doctor.ParseTrace(m.Data); trace != nil || err != nil {
			return trace, err
		}
	}
	return nil, errors.New("the subscription has ended")
}
