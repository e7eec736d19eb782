package subscriber_test

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

func TestFetchAheadRefillsAtHalf(t *testing.T) {
	for n, wantDelivered := range map[int][]float64{
		0: {1, 2, 3, 4, 5, 6, 7},
		1: {2, 3, 4, 5, 6, 7, 8},
		4: {5, 5, 5, 8, 8, 8, 11},
	} {
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.fill(t, "a", 20, 1)
				p.program(t, taking(t, time.Second), asWorkers, subscriber.FetchAhead(n))
				time.Sleep(time.Second / 2)
				for done, want := range wantDelivered {
					got := p.api(t, "CONSUMER.INFO.S.d", nil)["delivered"].(map[string]any)["consumer_seq"]
					if got != want {
						t.Errorf("after %d jobs, %v are delivered; want %v", done, got, want)
					}
					time.Sleep(time.Second)
				}
			})
		})
	}
}

// The jobs wait for longer than ack_wait, while another worker is free. Each must run once.
func TestFetchAheadLosesAndRepeatsNoJob(t *testing.T) {
	for name, act := range map[string]func(*testing.T, *cutReader, *subscriber.Subscription) error{
		"no end":      func(*testing.T, *cutReader, *subscriber.Subscription) error { return nil },
		"reconnect":   func(_ *testing.T, r *cutReader, _ *subscriber.Subscription) error { return r.conn.Load().Close() },
		"Drain":       func(t *testing.T, r *cutReader, _ *subscriber.Subscription) error { return r.Drain(t.Context()) },
		"one Drain":   func(t *testing.T, _ *cutReader, s *subscriber.Subscription) error { return s.Drain(t.Context()) },
		"Unsubscribe": func(_ *testing.T, _ *cutReader, s *subscriber.Subscription) error { return s.Unsubscribe() },
	} {
		t.Run(name, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.fill(t, "a", 5, 1)
				var first, second passLog
				r, s := p.program(t, first.handler(taking(t, 15*time.Second)), asWorkers, subscriber.FetchAhead(4))
				time.Sleep(time.Second)
				p.program(t, second.handler(taking(t, 0)), asWorkers)
				testenv.Must(t, act(t, r, s))
				time.Sleep(2 * time.Minute)
				first.expect(t, 1, upTo(5)...)
				second.expect(t, 0)
				if !p.isAllAcked(t) {
					t.Error("an ack is missing")
				}
			})
		})
	}
}

func TestFetchAheadLeavesWaitingJobsAtClose(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 5, 1)
		var first, second passLog
		r, _ := p.program(t, first.handler(taking(t, 2*time.Second)), asWorkers, subscriber.FetchAhead(4))
		time.Sleep(time.Second)
		p.program(t, second.handler(taking(t, 0)), asWorkers)
		testenv.Must(t, r.Close())
		time.Sleep(11 * time.Second)
		first.expect(t, 1, 1)
		if got, _ := second.get(); len(got) != 5 || !p.isAllAcked(t) {
			t.Errorf("after ack_wait, the second worker has run %v", got)
		}
	})
}

// The consumer allows fewer jobs than the worker has places.
func TestFetchAheadKeepsTheLimitsOfTheConsumer(t *testing.T) {
	for _, limit := range []string{"max_batch", "max_ack_pending"} {
		t.Run(limit, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.fill(t, "a", 20, 1)
				p.addConsumer(t, map[string]any{"filter_subject": "a", limit: 3})
				var log passLog
				r, _ := p.program(t, log.handler(taking(t, time.Second)), asWorkers, subscriber.FetchAhead(1000))
				time.Sleep(21 * time.Second)
				log.expect(t, 1, upTo(20)...)
				if len(r.events.All(subscriber.EventReplayFailed)) > 0 {
					t.Errorf("a warning:\n%v", &r.events)
				}
			})
		})
	}
}

func TestFetchAheadRefuses(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		r := newCutReader(t, p.url, p.dial)
		for _, c := range []struct {
			want string
			opts []subscriber.Option
		}{
			{"want 0 to 1000", []subscriber.Option{asWorkers, subscriber.FetchAhead(-1)}},
			{"want 0 to 1000", []subscriber.Option{asWorkers, subscriber.FetchAhead(1001)}},
			{"needs Replay(Workers(name))", []subscriber.Option{subscriber.FetchAhead(1)}},
			{"needs Replay(Workers(name))", []subscriber.Option{asDurable, subscriber.FetchAhead(1)}},
			{"JobTimeout", []subscriber.Option{asWorkers, subscriber.FetchAhead(1), subscriber.JobTimeout(time.Minute)}},
		} {
			_, err := r.SubscribeFunc("a", func(*subscriber.Msg) {}, c.opts...)
			if !errors.Is(err, subscriber.ErrBadOption) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("want ErrBadOption with %q: %v", c.want, err)
			}
		}
	})
}

// All waiting jobs finish while their acks get lost. None may run again after the reconnect.
func TestFetchAheadRepeatsAllLostAcks(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		const jobs = 600
		p.fill(t, "a", jobs, 1)
		p.dropsAcks.Store(true)
		var log passLog
		r, _ := p.program(t, log.handler(taking(t, time.Millisecond)), asWorkers, subscriber.FetchAhead(jobs))
		time.Sleep(time.Second)
		p.dropsAcks.Store(false)
		testenv.Must(t, r.conn.Load().Close())
		time.Sleep(15 * time.Second)
		if got, _ := log.get(); len(got) != jobs || !p.isAllAcked(t) {
			t.Errorf("%d jobs have run %d times", jobs, len(got))
		}
	})
}
