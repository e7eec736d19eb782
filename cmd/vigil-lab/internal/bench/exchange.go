package bench

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/cmd/vigil-lab/internal/bench/worker"
)

// exchange is a requester and a responder, which are connected to the same broker. There is one request at a time.
type exchange struct {
	// Fixed after newExchange.
	conns               []*load.Conn
	requester, answerer *load.Receiver
	requestOp, replyOp  []byte

	// answering counts the responder's goroutine; closeAll waits for it.
	answering sync.WaitGroup
	// failed receives the error that ended the responder. It has room for one.
	failed chan error
}

// newExchange connects both sides. The caller must call closeAll, even after an error.
func newExchange(ctx context.Context, t *target) (*exchange, error) {
	d := t.dialect
	question := load.Message{Subject: worker.ServiceSubject, SID: 1, Reply: "bench.inbox.1", Payload: worker.Payload(worker.RequestSize)}
	answer := load.Message{Subject: question.Reply, SID: 1, Payload: worker.Payload(worker.RequestSize)}
	e := &exchange{
		requestOp: d.AppendPublish(nil, question),
		replyOp:   d.AppendPublish(nil, answer),
		failed:    make(chan error, 1),
	}
	// Connect the responder, which receives the question, and the requester, which receives the answer.
	for _, side := range []struct {
		receives load.Message
		receiver **load.Receiver
	}{{question, &e.answerer}, {answer, &e.requester}} {
		c, err := load.Dial(ctx, d, t.addr, true)
		if err != nil {
			return e, err
		}
		e.conns = append(e.conns, c)
		context.AfterFunc(ctx, func() { _ = c.Close() })
		if err := c.Subscribe(d, d.AppendSubscribe(nil, side.receives.Subject, "", 1)); err != nil {
			return e, err
		}
		delivery := d.AppendDelivery(nil, side.receives)
		expected, err := load.NewDeliveryChecker(delivery)
		if err != nil {
			return e, err
		}
		if *side.receiver, err = load.NewReceiver(c, d, expected); err != nil {
			return e, err
		}
	}
	// This goroutine ends with the connection. closeAll waits for it.
	e.answering.Go(func() { e.failed <- e.answer() })
	return e, nil
}

// answer replies to requests until the connection ends.
func (e *exchange) answer() error {
	for {
		n, err := e.answerer.Read()
		if err != nil {
			return err
		}
		for range n {
			if _, err := e.answerer.Conn.Write(e.replyOp); err != nil {
				return err
			}
		}
	}
}

// request sends a request, waits for the reply, and returns the time that this took.
func (e *exchange) request() (time.Duration, error) {
	began := time.Now()
	if _, err := e.requester.Conn.Write(e.requestOp); err != nil {
		return 0, err
	}
	for {
		n, err := e.requester.Read()
		if err != nil {
			select {
			case err = <-e.failed: // the responder has failed first, so its error is the cause
			default:
			}
			return 0, err
		}
		if n > 1 {
			return 0, fmt.Errorf("%d replies to a request", n)
		}
		if n == 1 {
			return time.Since(began), nil
		}
	}
}

// requestFor sends requests for the time d, one after another, and appends the time of each to times.
func (e *exchange) requestFor(d time.Duration, times []time.Duration) ([]time.Duration, error) {
	end := time.Now().Add(d)
	if err := e.requester.Conn.SetDeadline(end.Add(load.SetupTimeout)); err != nil {
		return times, err
	}
	for time.Now().Before(end) {
		took, err := e.request()
		if err != nil {
			return times, fmt.Errorf("request: %w", err)
		}
		times = append(times, took)
	}
	return times, nil
}

// closeAll closes both connections.
func (e *exchange) closeAll() {
	for _, c := range e.conns {
		_ = c.Close()
	}
	e.answering.Wait()
}

// measureExchange runs a measured round with only requests and replies.
func measureExchange(ctx context.Context, t *target, timing timing) (sample, error) {
	defer moreProcs()()
	s := noSample()
	e, err := newExchange(ctx, t)
	defer e.closeAll()
	if err != nil {
		return s, err
	}
	if _, err := e.requestFor(timing.warm, nil); err != nil {
		return s, err
	}
	var times []time.Duration
	watch := startWatch(t.meter, func() int64 { return int64(len(times)) })
	if times, err = e.requestFor(timing.window, make([]time.Duration, 0, 1<<16)); err != nil {
		return s, err
	}
	watch.stop(&s)
	slices.Sort(times)
	s.p50, s.p99 = percentile(times, 0.50), percentile(times, 0.99)
	return s, nil
}

// moreProcs raises GOMAXPROCS above the number of CPUs until undo is called. Then a goroutine whose data has arrived need
// not wait until the Go scheduler interrupts a busy one. The kernel decides which of them runs, as between processes.
func moreProcs() (undo func()) {
	before := runtime.GOMAXPROCS(runtime.NumCPU() + 2)
	return func() { runtime.GOMAXPROCS(before) }
}
