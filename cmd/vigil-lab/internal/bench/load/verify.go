package load

import (
	"context"
	"fmt"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/worker"
)

// Verify runs a verifying round of a flow. Every message has a number. Verify checks that the right subscribers receive
// it, once and in order. stall is the maximum time without a delivery. maxBytes limits the deliveries and maxMessages the
// messages, approximately, for all publishers together.
func (f Flow) Verify(ctx context.Context, d Dialect, addr string, stall time.Duration, maxBytes, maxMessages int) error {
	if f.subscribers == 0 {
		return nil
	}
	n := f.chunk(d)
	// chunks is the number of chunks from each publisher.
	chunks := max(min(maxBytes/f.deliverySize(d)/f.deliveriesPerMessage(), maxMessages)/n/f.publishers, 1)
	// At least one message for every subject.
	chunks = max(chunks, (len(f.Subjects)+n-1)/n)
	order := newOrderChecker(f.subscribers, f.publishers, chunks*n, f.queue != "")
	p, err := f.connect(ctx, d, addr)
	defer p.closeAll()
	if err != nil {
		return err
	}
	p.readers.Go(func() { p.watchStall(stall) }) // watchStall ends with the flow, and closeAll waits for it
	if err := p.receive(func(i int) (Checker, error) { return f.numberChecker(d, order, i), nil }); err != nil {
		return err
	}
	p.publish(n, f.numberedChunks(d, n, chunks))
	if err := p.finish(); err != nil {
		return err
	}
	if missing := order.missing(); missing > 0 {
		return fmt.Errorf("%d deliveries are missing", missing)
	}
	return nil
}

// numberChecker returns the checker of a subscriber. member is the subscriber's number in the orderChecker.
func (f Flow) numberChecker(d Dialect, order *orderChecker, member int) *numberChecker {
	stride, payload := f.deliverySize(d), worker.Payload(f.size)
	return &numberChecker{
		stride: stride, payloadOffset: stride - f.size - len("\r\n"), order: order, member: member,
		first: d.AppendDelivery(nil, f.message(0, payload))[0],
		expect: func(b []byte, publisher, sequence int) []byte {
			return d.AppendDelivery(b, f.numberedMessage(publisher, sequence, payload))
		},
	}
}

// numberedChunks returns a function for flowConns.publish: it returns chunk k of a publisher, with n numbered messages,
// and nil after the given number of chunks.
func (f Flow) numberedChunks(d Dialect, n, chunks int) func(publisher, k int) []byte {
	payloads, buffers := make([][]byte, f.publishers), make([][]byte, f.publishers)
	for i := range payloads {
		payloads[i] = worker.Payload(f.size)
	}
	return func(publisher, k int) []byte {
		if k == chunks {
			return nil
		}
		b := buffers[publisher][:0]
		for i := range n {
			b = d.AppendPublish(b, f.numberedMessage(publisher, k*n+i, payloads[publisher]))
		}
		buffers[publisher] = b
		return b
	}
}
