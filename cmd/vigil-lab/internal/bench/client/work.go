package client

import (
	"context"
	"errors"
	"io"
	"math"
	"net"
	"runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/worker"
)

// work counts a client's operations and measures their latency. It answers the bench's orders with these numbers.
type work struct {
	// Fixed after construction.
	l      net.Listener
	out    io.Writer
	ctx    context.Context // ends when the bench stops the work
	cancel context.CancelFunc
	start  chan struct{} // closed when the work must begin
	done   chan struct{} // closed when the work has ended
	ops    atomic.Int64

	mu    sync.Mutex
	times []time.Duration // latencies of the requests since the last reset; guarded by mu
	err   error           // set before done is closed
}

// maxTimes limits the number of latencies that are kept.
const maxTimes = 1 << 22

func newWork(l net.Listener, out io.Writer) *work {
	p := &work{l: l, out: out, start: make(chan struct{}), done: make(chan struct{}), times: make([]time.Duration, 0, 1<<18)}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// awaitStart prints the control URL, and waits until the work must begin.
func (p *work) awaitStart() error {
	if err := worker.Announce(p.l, p.out); err != nil {
		return err
	}
	<-p.start
	return nil
}

// countEvery is the number of messages after which a client updates its count. An atomic store for each message would take
// time, which the bench would count as the client library's.
const countEvery = 256

// repeat calls publish until ctx ends or a call fails.
func (p *work) repeat(ctx context.Context, publish func() error) error {
	for n := int64(0); ctx.Err() == nil; p.ops.Store(n) {
		for range countEvery {
			if err := publish(); err != nil {
				return err
			}
		}
		n += countEvery
	}
	return nil
}

// addLatency counts an answered request.
func (p *work) addLatency(d time.Duration) {
	p.ops.Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.times) < maxTimes {
		p.times = append(p.times, d)
	}
}

// finish records that the work has ended. It closes the listener, so that serve does not wait for the bench any longer if
// the work has failed before the bench connected.
func (p *work) finish(err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		p.err = err
	}
	close(p.done)
	_ = p.l.Close()
}

// serve answers orders until the bench closes the connection. If the work failed before the bench connected, serve
// returns the work's error.
func (p *work) serve() error {
	err := worker.Serve(p.l, func() { close(p.start) }, p.answer)
	if errors.Is(err, net.ErrClosed) {
		<-p.done
		return p.err
	}
	return err
}

// answer carries out an order of the bench. After the order Stop, it waits until the work has ended.
func (p *work) answer(o worker.Order) worker.Report {
	switch o {
	case worker.Stop:
		p.cancel()
		<-p.done
	case worker.Reset:
		p.mu.Lock()
		p.times = p.times[:0]
		p.mu.Unlock()
	}
	return p.report()
}

// report returns the numbers so far. If the work has ended with an error, the report has the error, too.
func (p *work) report() worker.Report {
	objects := []metrics.Sample{{Name: "/gc/heap/allocs:objects"}, {Name: "/gc/heap/tiny/allocs:objects"}}
	metrics.Read(objects)
	r := worker.Report{Ops: p.ops.Load(), Mallocs: objects[0].Value.Uint64() + objects[1].Value.Uint64()}
	p.mu.Lock()
	times := slices.Clone(p.times)
	p.mu.Unlock()
	if len(times) > 0 {
		slices.Sort(times)
		percentile := func(share float64) float64 { // in microseconds
			rank := int(math.Ceil(share * float64(len(times))))
			return float64(times[rank-1]) / float64(time.Microsecond)
		}
		r.P50, r.P99 = percentile(0.50), percentile(0.99)
	}
	select {
	case <-p.done:
		if p.err != nil {
			r.Err = p.err.Error()
		}
	default:
	}
	return r
}

// inParallel runs n loops at the same time. Each loop calls request again and again, and records its latency, until ctx ends
// or a call fails.
func (p *work) inParallel(ctx context.Context, n int, request func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var all sync.WaitGroup
	for range n {
		all.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				if err := request(ctx); err != nil {
					cancel(err)
					return
				}
				p.addLatency(time.Since(began))
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}
