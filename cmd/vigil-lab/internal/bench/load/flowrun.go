package load

import (
	"context"
	"fmt"
	"time"

	"vigil/internal/lab/fault"
)

// surplusWait is how long the round waits after the last expected delivery, to detect surplus ones.
const surplusWait = 20 * time.Millisecond

// Run runs a measured round of a flow at the broker at addr. The publishers publish until measure returns. measure gets
// a context that ends if the round fails, and a function that returns the number of deliveries so far. stall is the
// maximum time without a delivery.
func (f Flow) Run(ctx context.Context, d Dialect, addr string, stall time.Duration, measure func(ctx context.Context, delivered func() int64) error) error {
	expected, err := f.checkers(d)
	if err != nil {
		return err
	}
	p, err := f.connect(ctx, d, addr)
	defer p.closeAll()
	if err != nil {
		return err
	}
	p.readers.Go(func() { p.watchStall(stall) }) // watchStall ends with the flow, and closeAll waits for it
	if err := p.receive(expected); err != nil {
		return err
	}
	chunks := f.chunks(d)
	p.publish(f.chunk(d), func(_, k int) []byte { return chunks[k%len(chunks)] })
	if err := measure(p.ctx, p.window.total); err != nil {
		return err
	}
	// Stop the publishers, and check that every message was delivered to each subscriber that must receive it.
	p.window.stop()
	if err := p.finish(); err != nil {
		return err
	}
	if err := fault.Wait(p.ctx, surplusWait); err != nil {
		return err
	}
	if got, want := p.window.total(), p.window.published()*int64(f.deliveriesPerMessage()); got != want {
		return fmt.Errorf("%d deliveries of %d messages, want %d", got, p.window.published(), want)
	}
	return nil
}

// checkers returns a function that returns a new checker for a subscriber. It returns nil if there are no subscribers.
func (f Flow) checkers(d Dialect) (func(int) (Checker, error), error) {
	if f.subscribers == 0 {
		return nil, nil
	}
	first, err := f.repeatChecker(d)
	if err != nil {
		return nil, err
	}
	return func(int) (Checker, error) { return first.copy(), nil }, nil
}
