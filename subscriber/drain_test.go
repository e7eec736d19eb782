package subscriber_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// goStale holds back all that the broker sends, until the connection is stale.
func (r *cutReader) goStale(t *testing.T, meanwhile func()) {
	t.Helper()
	r.door.shut()
	meanwhile()
	r.events.Next(t, subscriber.EventLost)
}

// closeForGood closes the connection, and refuses new ones.
func (r *cutReader) closeForGood() {
	r.isRefused.Store(true)
	r.conn.Load().Close()
}

func TestDrainAtAStaleConnection(t *testing.T) {
	const s = time.Second
	member := []subscriber.Option{subscriber.Queue("g")}
	heal := func(r *cutReader, _ func()) { r.door.let() }
	reset := func(r *cutReader, _ func()) { r.closeForGood() }
	interrupt := func(_ *cutReader, cancel func()) { cancel() }
	for _, tc := range []struct {
		name           string
		options        []subscriber.Option
		after, timeout time.Duration                     // Drain begins this long after the loss
		then           func(r *cutReader, cancel func()) // a second later; may be nil
		took           time.Duration
		handled        int32
		err            error
	}{
		{"short outage", member, 0, time.Minute, heal, s, 5, nil},
		{"crash", member, 2 * s, time.Minute, nil, 3 * s, 0, nil},
		{"long outage", member, 6 * s, time.Minute, nil, 0, 0, nil},
		{"short context", member, 0, 4 * s, nil, 2 * s, 0, nil},
		{"the connection ends", member, 0, time.Minute, reset, s, 0, nil},
		{"the context ends", member, 0, time.Minute, interrupt, s, 0, context.Canceled},
		{"no member", nil, 0, time.Minute, nil, 0, 0, nil},
	} {
		for _, isWhole := range []bool{false, true} {
			t.Run(fmt.Sprint(tc.name, ", whole Subscriber ", isWhole), func(t *testing.T) {
				onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
					var handled atomic.Int32
					r, sub := p.program(t, func(*subscriber.Msg) { handled.Add(1) }, tc.options...)
					flush(t, r.Subscriber)
					r.goStale(t, func() { publish(t, p.pub, "a", texts(0, 5)...) })
					time.Sleep(tc.after)
					ctx, cancel := context.WithTimeout(t.Context(), tc.timeout)
					defer cancel()
					if tc.then != nil {
						defer time.AfterFunc(s, func() { tc.then(r, cancel) }).Stop()
					}
					drain := sub.Drain
					if isWhole {
						drain = r.Drain
					}
					began := time.Now()
					err := drain(ctx)
					took := time.Since(began).Round(s / 2)
					if !errors.Is(err, tc.err) || took != tc.took || handled.Load() != tc.handled {
						t.Errorf("%v after %v, with %d handled; want %v, %v, %d", err, took, handled.Load(), tc.err, tc.took, tc.handled)
					}
				})
			})
		}
	}
}

// withOutages runs a test for Workers and Durable, with a connection that becomes stale, and with one that ends.
func withOutages(t *testing.T, test func(t *testing.T, p *slowPath, option subscriber.Option, lose func(*cutReader))) {
	for name, option := range withAcks {
		for _, isClosed := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", closed ", isClosed), func(t *testing.T) {
				onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
					test(t, p, option, func(r *cutReader) {
						r.goStale(t, func() {})
						if isClosed {
							r.closeForGood()
						}
						time.Sleep(time.Second)
					})
				})
			})
		}
	}
}

// The reader's requests are unconfirmed. With an inactive_threshold, so are its empty acks.
func TestIdleReaderDrainsInAnOutage(t *testing.T) {
	for _, threshold := range []time.Duration{0, time.Minute} {
		t.Run(threshold.String(), func(t *testing.T) {
			withOutages(t, func(t *testing.T, p *slowPath, option subscriber.Option, lose func(*cutReader)) {
				p.addConsumer(t, map[string]any{"filter_subject": "a", "max_ack_pending": 1, "inactive_threshold": threshold})
				p.fill(t, "a", 1, 1)
				r, _ := p.program(t, func(*subscriber.Msg) {}, option)
				time.Sleep(5 * time.Second) // a PONG confirms the ack
				testenv.Eventually(t, "an unconfirmed request", func() bool { return r.Status().Unconfirmed.Messages > 0 })
				lose(r)
				r.expectDrain(t, 0, 1)
			})
		})
	}
}

func TestDrainReportsALostAck(t *testing.T) {
	withOutages(t, func(t *testing.T, p *slowPath, option subscriber.Option, lose func(*cutReader)) {
		p.fill(t, "a", 1, 1)
		finish := make(chan struct{})
		r, _ := p.program(t, func(*subscriber.Msg) { <-finish }, option)
		time.Sleep(time.Second)
		flush(t, r.Subscriber)
		r.door.shut()
		close(finish)
		lose(r)
		err := r.Drain(within(t))
		if _, isLost := errors.AsType[*subscriber.InterruptedError](err); !isLost {
			t.Errorf("Drain returns %v", err)
		}
	})
}

func TestDrainReportsALostNak(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		r := newCutReader(t, p.url, p.dial)
		retry := func(m *subscriber.Msg) {
			r.door.shut()
			_ = m.Retry(time.Hour)
		}
		testenv.MustGet[*subscriber.Subscription](t)(r.SubscribeFunc("a", retry, asWorkers))
		p.fill(t, "a", 1, 1)
		r.events.Next(t, subscriber.EventLost)
		err := r.Drain(within(t))
		if _, isLost := errors.AsType[*subscriber.InterruptedError](err); !isLost {
			t.Errorf("Drain returns %v", err)
		}
	})
}

// failingPulls closes its connection in place of writing a pull request, so the request is queued again.
type failingPulls struct{ net.Conn }

func (c failingPulls) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("CONSUMER.MSG.NEXT")) {
		c.Close()
	}
	return c.Conn.Write(b)
}

func TestDrainDoesNotWaitToSendARequest(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		r := newCutReader(t, p.url, func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := p.dial(ctx, network, address)
			return failingPulls{c}, err
		})
		r.isRefused.Store(true)
		r.read(t, subscriber.Workers("d"))
		r.events.Next(t, subscriber.EventLost)
		if r.Status().Queued.Messages == 0 {
			t.Fatal("no request is queued")
		}
		r.expectDrain(t, 0, 0)
	})
}
