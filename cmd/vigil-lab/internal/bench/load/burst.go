package load

import (
	"context"
	"time"
)

// burstWindow is the number of chunks of a burst that may be published and not yet delivered. It is small, so that the
// broker receives little more after a burst was stopped.
const burstWindow = 8

// Burst makes each publisher publish n messages at full speed, rounded up to whole chunks. The publishers end early if
// stop is closed. Burst returns the number of deliveries, and the time until the last one. stall is the maximum time
// without a delivery.
func (f Flow) Burst(ctx context.Context, d Dialect, addr string, stall time.Duration, n int, stop <-chan struct{}) (delivered int64, took time.Duration, err error) {
	expected, err := f.checkers(d)
	if err != nil {
		return 0, 0, err
	}
	chunks, perChunk := f.chunks(d), f.chunk(d)
	p, err := f.connect(ctx, d, addr, int64(burstWindow*perChunk))
	defer p.closeAll()
	if err != nil {
		return 0, 0, err
	}
	p.readers.Go(func() { p.watchStall(stall) }) // watchStall ends with the flow, and closeAll waits for it
	if err := p.receive(expected); err != nil {
		return 0, 0, err
	}
	began := time.Now()
	p.publish(perChunk, func(_, k int) []byte {
		select {
		case <-stop:
			return nil
		default:
		}
		if k*perChunk >= n {
			return nil
		}
		return chunks[k%len(chunks)]
	})
	err = p.finish()
	return p.window.total(), time.Since(began), err
}
