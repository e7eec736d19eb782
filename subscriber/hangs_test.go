package subscriber_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// expectHang makes two reports, 5 s apart, and checks whether the second one shows a hang since the first one.
func (r *cutReader) expectHang(t *testing.T, want bool) {
	t.Helper()
	first := r.Report().At
	time.Sleep(5 * time.Second)
	if since := r.Report().HangsSince; want && !since.Equal(first) || !want && !since.IsZero() {
		t.Errorf("HangsSince is %v after a report at %v; want a hang: %t", since, first, want)
	}
}

func TestOtherHandlersDoNotHideAHang(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 100, 1)
		r, _ := p.program(t, func(m *subscriber.Msg) {
			taking(t, time.Second)(m)
			if m.Sequence == 1 {
				taking(t, 10*time.Second)(m)
			}
		}, asWorkers, subscriber.Concurrency(3))
		time.Sleep(time.Second)
		r.expectHang(t, true)
		time.Sleep(10 * time.Second)
		r.expectHang(t, false)
	})
}

func TestRepeatedRetryOfDurableIsAHang(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 100, 1)
		r, _ := p.program(t, func(m *subscriber.Msg) {
			taking(t, time.Second)(m)
			if m.Sequence == 1 && m.Deliveries < 8 {
				testenv.Must(t, m.Retry(time.Second))
			}
		}, asDurable)
		time.Sleep(4 * time.Second)
		r.expectHang(t, true)
		time.Sleep(10 * time.Second)
		r.expectHang(t, false)
	})
}

func TestJobTimeoutHandsAJobOn(t *testing.T) {
	for name, isLateSuccess := range map[string]bool{"late success": true, "late Retry": false} {
		t.Run(name, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.fill(t, "a", 1, 1)
				var log passLog
				r, _ := p.program(t, log.handler(func(m *subscriber.Msg) {
					taking(t, 30*time.Second)(m)
					if !isLateSuccess {
						testenv.Must(t, m.Retry(0))
					}
				}), asWorkers, subscriber.Concurrency(3), subscriber.JobTimeout(20*time.Second))
				time.Sleep(12 * time.Second)
				r.expectHang(t, false)
				log.expect(t, 1, 1)
				time.Sleep(4 * time.Second)
				log.expect(t, 2, 1, 1)
				r.expectHang(t, true)
				time.Sleep(5 * time.Second)
				r.expectHang(t, false)
				delivered := p.api(t, "CONSUMER.INFO.S.d", nil)["delivered"].(map[string]any)["consumer_seq"]
				if isAcked := p.isAllAcked(t); isAcked != isLateSuccess || delivered != 2.0 {
					t.Errorf("acked: %t, after %v deliveries", isAcked, delivered)
				}
				if all := r.events.All(subscriber.EventStalled); len(all) != 1 || !strings.Contains(all[0].String(), "JobTimeout") {
					t.Errorf("events:\n%v", &r.events)
				}
			})
		})
	}
}

func TestLateSuccessDoesNotAckAJobOfANewStream(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.addConsumer(t, map[string]any{"filter_subject": "a"})
		p.fill(t, "a", 1, 1)
		p.program(t, func(m *subscriber.Msg) {
			if len(m.Data) == 1 && m.Deliveries == 1 {
				taking(t, 30*time.Second)(m)
			} else {
				testenv.Must(t, m.Retry(time.Hour))
			}
		}, asWorkers, subscriber.Concurrency(2), subscriber.JobTimeout(time.Second))
		time.Sleep(2 * time.Second)
		p.api(t, "STREAM.DELETE.S", nil)
		p.add(t, "S", map[string]any{"storage": "memory"}, "a")
		p.addConsumer(t, map[string]any{"filter_subject": "a"})
		p.fill(t, "a", 1, 2)
		time.Sleep(time.Minute)
		if p.isAllAcked(t) {
			t.Error("the new job was acked")
		}
	})
}

func TestMisusedOptionsAreReported(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		r := newCutReader(t, p.url, p.dial)
		for i, opts := range [][]subscriber.Option{
			{subscriber.JobTimeout(1)}, {subscriber.JobTimeout(1), asDurable}, {subscriber.JobTimeout(-1), asWorkers},
		} {
			if _, err := r.SubscribeFunc("a", func(*subscriber.Msg) {}, opts...); !errors.Is(err, subscriber.ErrBadOption) {
				t.Errorf("JobTimeout %d: %v", i, err)
			}
		}
		durable := mustSubscribe(t, r.Subscriber, "a", asDurable)
		durable.Channel()
		durable.Channel()
		time.Sleep(time.Second)
		if all := r.events.All(subscriber.EventReplayFailed); len(all) != 1 || !strings.Contains(all[0].String(), "use Messages") {
			t.Errorf("events after Channel:\n%v", &r.events)
		}
	})
}

func TestOverdueHandlerGetsNoJob(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 1, 1)
		p.program(t, taking(t, time.Hour), asWorkers, subscriber.JobTimeout(time.Second))
		time.Sleep(5 * time.Second)
		var log passLog
		p.program(t, log.handler(taking(t, 0)), asWorkers)
		time.Sleep(time.Second)
		log.expect(t, 1, 1)
	})
}
