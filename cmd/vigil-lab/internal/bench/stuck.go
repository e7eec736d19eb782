package bench

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/internal/lab/fault"
)

// Constants of the scenario in which one of many subscribers stops reading. The rate is far below the brokers' maximum.
// So if the others receive fewer messages, the reason is how the broker handles the stuck subscriber. That subscriber
// also subscribes to large messages, so that the broker's queue for it is soon full.
const (
	stuckSubscribers     = 100
	stuckRate            = 5000                  // messages a second
	stuckSize            = 128                   // payload size, in bytes
	stuckStep            = 10 * time.Millisecond // interval between two writes of the publisher
	stuckMessagesPerStep = int(stuckRate * stuckStep / time.Second)
	stuckBulkSize        = 64 << 10 // payload size of the messages that only the stuck subscriber gets
	stuckBulksPerStep    = 4        // number of these large messages in each write

	stuckWarm      = time.Second
	stuckCalm      = 5 * time.Second  // time measured before the subscriber stops
	stuckDisturbed = 10 * time.Second // time measured afterwards
)

// Second has the results of one second of a round. They include only the subscribers that read during the whole round.
type Second struct {
	Stuck     bool    `json:"stuck"`  // the stuck subscriber has stopped reading
	PerSecond float64 `json:"per_s"`  // deliveries
	P99       float64 `json:"p99_us"` // latency, in microseconds
}

// measureStuck runs a round in which one of the subscribers stops reading.
func measureStuck(ctx context.Context, t *target, _ timing) (sample, error) {
	return measureStuckFor(ctx, t, stuckCalm, stuckDisturbed)
}

// measureStuckFor runs the round with these lengths, in whole seconds: calm before the subscriber stops, disturbed
// afterwards.
func measureStuckFor(ctx context.Context, t *target, calm, disturbed time.Duration) (sample, error) {
	r := &stuckRound{target: t, calm: calm, disturbed: disturbed}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	defer r.end()
	if err := r.connect(); err != nil {
		return noSample(), err
	}
	if err := fault.Wait(r.ctx, time.Until(r.began.Add(calm))); err != nil {
		return noSample(), err
	}
	r.stuck.Store(true)
	watch := startWatch(t.meter, r.delivered.Load)
	if err := fault.Wait(r.ctx, disturbed); err != nil {
		return noSample(), err
	}
	cost := noSample()
	watch.stop(&cost)
	r.end() // until then, the readers own r.seconds
	s := r.summarize()
	s.cpu, s.peak = cost.cpu, cost.peak
	return s, nil
}

// stuckRound has the state of one round of measureStuck.
type stuckRound struct {
	// Fixed before the readers start.
	target          *target
	began           time.Time     // when the measured part begins; times count from here
	calm, disturbed time.Duration // lengths before and after the subscriber stops reading
	ctx             context.Context
	cancel          context.CancelCauseFunc

	delivered atomic.Int64
	stuck     atomic.Bool // makes the first subscriber stop reading
	// seconds has a row for each subscriber except the first one: a histogram of the latencies for every second. The
	// subscriber's reader owns the row until end returns.
	seconds    [][]load.Histogram
	goroutines sync.WaitGroup // the readers and the publisher; end waits for them
}

func (r *stuckRound) now() time.Duration { return time.Since(r.began) }

// connect starts the subscriber that will stop reading, then the other subscribers, and then the publisher.
func (r *stuckRound) connect() error {
	d := r.target.dialect
	flow := load.Message{Subject: "bench.stuck", SID: 1, Payload: worker.Payload(stuckSize)}
	bulk := load.Message{Subject: "bench.stuckbulk", SID: 2, Payload: worker.Payload(stuckBulkSize)}
	var readers []*load.Conn
	for i := range stuckSubscribers + 1 {
		c, err := load.Dial(r.ctx, d, r.target.addr, i < stuckSubscribers)
		if err != nil {
			return err
		}
		context.AfterFunc(r.ctx, func() { _ = c.Close() })
		switch {
		case i == 0:
			both := d.AppendSubscribe(d.AppendSubscribe(nil, flow.Subject, "", flow.SID), bulk.Subject, "", bulk.SID)
			if err := c.Subscribe(d, both, 2); err != nil {
				return err
			}
			// This goroutine ends when r.stuck is set, or with the connection. end waits for it.
			r.goroutines.Go(func() { r.readUntilStuck(c) })
		case i < stuckSubscribers:
			if err := c.Subscribe(d, d.AppendSubscribe(nil, flow.Subject, "", flow.SID), 1); err != nil {
				return err
			}
			readers = append(readers, c)
		default:
			r.began = time.Now().Add(stuckWarm) // only now, because a slow machine needs seconds for the connections
			for _, reader := range readers {
				if err := r.read(reader, d.AppendDelivery(nil, flow)); err != nil {
					return err
				}
			}
			// This goroutine ends with the connection. end waits for it.
			r.goroutines.Go(func() { r.publish(c, flow, bulk) })
		}
	}
	return nil
}

// readUntilStuck reads the data of the first subscriber, without checking it, until r.stuck is set.
func (r *stuckRound) readUntilStuck(c *load.Conn) {
	buf := make([]byte, load.ReadSize)
	for !r.stuck.Load() {
		if _, err := c.Read(buf); err != nil {
			r.cancel(load.NoEOF(err))
			return
		}
	}
}

// read starts the reader of a subscriber that reads during the whole round. The reader checks the deliveries and measures
// their latency.
func (r *stuckRound) read(c *load.Conn, delivery []byte) error {
	seconds := make([]load.Histogram, int((r.calm+r.disturbed)/time.Second)+1)
	r.seconds = append(r.seconds, seconds)
	receiver, err := load.NewReceiver(c, r.target.dialect, load.NewLatencyChecker(delivery, stuckSize, r.now, seconds))
	if err != nil {
		return err
	}
	// This goroutine ends with the connection. end waits for it.
	r.goroutines.Go(func() {
		for {
			n, err := receiver.Read()
			if err != nil {
				r.cancel(err)
				return
			}
			r.delivered.Add(n)
		}
	})
	return nil
}

// publish publishes the messages that are due, every stuckStep. Each payload contains the time when the message was due.
// So if the broker delays the publisher, the measured latency includes the delay.
func (r *stuckRound) publish(c *load.Conn, flow, bulk load.Message) {
	d := r.target.dialect
	tick := time.NewTicker(stuckStep)
	defer tick.Stop()
	var b []byte
	due := r.now()
	for {
		select {
		case <-tick.C:
		case <-r.ctx.Done():
			return
		}
		for now := r.now(); due < now; due += stuckStep {
			load.PutTime(flow.Payload, due)
			b = b[:0]
			for range stuckMessagesPerStep {
				b = d.AppendPublish(b, flow)
			}
			for range stuckBulksPerStep {
				b = d.AppendPublish(b, bulk)
			}
			if _, err := c.Write(b); err != nil {
				r.cancel(err)
				return
			}
		}
	}
}

// end closes all connections and waits for the goroutines.
func (r *stuckRound) end() {
	r.cancel(load.ErrEnded)
	r.goroutines.Wait()
}

// summarize returns the results of the subscribers that continued to read.
func (r *stuckRound) summarize() sample {
	all := make([]load.Histogram, int((r.calm+r.disturbed)/time.Second))
	for _, seconds := range r.seconds {
		for i := range all {
			all[i].Merge(&seconds[i])
		}
	}
	return disturbance(all, int(r.calm/time.Second))
}

// disturbance compares the seconds from index stuck on, in which a subscriber did not read, with the earlier ones.
func disturbance(seconds []load.Histogram, stuck int) sample {
	s := noSample()
	var calm, disturbed load.Histogram
	var calmRates, rates []float64
	for i := range seconds {
		h, rate := &seconds[i], float64(seconds[i].Total())
		s.healthy.seconds = append(s.healthy.seconds, Second{Stuck: i >= stuck, PerSecond: rate, P99: h.Percentile(0.99)})
		if i < stuck {
			calm.Merge(h)
			calmRates = append(calmRates, rate)
		} else {
			disturbed.Merge(h)
			rates = append(rates, rate)
		}
	}
	s.perSecond = summarize(rates).Median
	s.p50, s.p99, s.healthy.calmP99 = disturbed.Percentile(0.50), disturbed.Percentile(0.99), calm.Percentile(0.99)
	usual := summarize(calmRates).Median
	s.healthy.worst, s.healthy.calmWorst = slices.Min(rates)/usual, slices.Min(calmRates)/usual
	return s
}
