package doctorcmd

import (
	"context"
	"crypto/rand"
	"errors"

	"vigil/internal/client"
	"vigil/internal/doctor"
	"vigil/publisher"
	"vigil/subscriber"
)

// mappingSamples is the number of messages that are traced if the subject has a mapping. They miss a destination
// with a weight of 5% once in 500,000 reports.
const mappingSamples = 256

// maxTracedReceivers limits the size of all samples: each trace lists every receiver.
const maxTracedReceivers = 100 * mappingSamples

// errNoTraces means that the server has delivered the test message to the doctor's inbox.
var errNoTraces = errors.New("the server is older than nats-server 2.11")

// tracer traces messages at one server. pub and sub share a connection, so the answers need no route.
type tracer struct {
	pub         *publisher.Publisher
	sub         *subscriber.Subscriber
	client      *client.Client // of both
	inboxPrefix string
}

// newTracer closes sub if it fails.
func newTracer(sub *subscriber.Subscriber, inboxPrefix string) (_ *tracer, err error) {
	t := &tracer{sub: sub, inboxPrefix: inboxPrefix}
	t.client, err = client.Of(sub)
	if err == nil {
		t.pub, err = publisher.From(sub)
	}
	if err != nil {
		return nil, errors.Join(err, sub.Close())
	}
	return t, nil
}

func (t tracer) newInbox() string { return t.inboxPrefix + "." + rand.Text() }

// trace returns one trace or, if subj has a mapping, up to mappingSamples. With an error, it returns those that have arrived.
func (t tracer) trace(ctx context.Context, subj string) ([]doctor.Trace, error) {
	// A server that does not know traces would deliver the message. So the first one goes to the doctor's own inbox.
	own := t.newInbox()
	if _, err := t.traceMessages(ctx, own, own, 1); err != nil {
		return nil, err
	}
	first, err := t.traceMessages(ctx, subj, t.newInbox(), 1)
	if err != nil || !first[0].IsMapped {
		return first, err
	}
	n := min(mappingSamples-1, 1+maxTracedReceivers/max(len(first[0].Receivers), 1))
	more, err := t.traceMessages(ctx, subj, t.newInbox(), n)
	return append(first, more...), err
}

// traceMessages publishes n empty messages that the server must only trace, and receives the traces at inbox. With an
// error, it returns the traces that have arrived.
func (t tracer) traceMessages(ctx context.Context, subj, inbox string, n int) (traces []doctor.Trace, _ error) {
	answers, err := t.sub.Subscribe(inbox)
	if err != nil {
		return nil, err
	}
	defer answers.Unsubscribe()
	if err := t.sub.Flush(ctx); err != nil {
		return nil, err
	}
	// Each server on the way sends a list of its receivers. Without gzip, a long one could close a leaf connection.
	m := &publisher.Msg{Subject: subj, Header: map[string][]string{"Nats-Trace-Dest": {inbox}, "Nats-Trace-Only": {"true"}, "Accept-Encoding": {"gzip"}}}
	for range n - 1 {
		if err := t.pub.PublishMsg(ctx, m); err != nil {
			return nil, err
		}
	}
	if err := t.pub.PublishMsgSync(ctx, m); err != nil {
		return nil, err
	}
	for m, err := range answers.Messages(ctx) {
		if err != nil {
			return traces, err
		}
		if len(m.Data) == 0 {
			return traces, errNoTraces
		}
		data, err := decompress(m.Header, m.Data)
		if err != nil {
			return traces, err
		}
		trace, err := doctor.ParseTrace(data)
		if trace != nil {
			traces = append(traces, *trace)
		}
		if err != nil || len(traces) == n {
			return traces, err
		}
	}
	return traces, errors.New("the subscription has ended")
}
