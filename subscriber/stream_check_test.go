package subscriber_test

import (
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/subscriber"
)

// expectCause checks that the report has this cause after 30 s, and a minute later, with only one event.
func (r *cutReader) expectCause(t *testing.T, kind subscriber.EventKind, want string) {
	t.Helper()
	for _, wait := range []time.Duration{30 * time.Second, time.Minute} {
		time.Sleep(wait)
		err := r.Report().ReplayErr
		if len(r.events.All(kind)) != 1 || err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("want %q once; the report has %v:\n%v", want, err, &r.events)
		}
	}
}

func (r *cutReader) expectRepair(t *testing.T) {
	t.Helper()
	time.Sleep(30 * time.Second)
	if err := r.Report().ReplayErr; err != nil {
		t.Errorf("after the repair: %v", err)
	}
}

func (s *streaming) holdOnly(t *testing.T, subjects ...string) {
	s.api(t, "STREAM.UPDATE.S", map[string]any{"name": "S", "storage": "memory", "subjects": subjects})
}

func (s *streaming) changeFilter(t *testing.T, consumer, filter string) {
	config := s.api(t, "CONSUMER.INFO.S."+consumer, nil)["config"].(map[string]any)
	config["filter_subject"] = filter
	s.api(t, "CONSUMER.CREATE.S."+consumer, map[string]any{"stream_name": "S", "config": config})
}

func withDurableAndWorkers(t *testing.T, test func(*testing.T, *slowPath, subscriber.Option)) {
	for name, option := range withAcks {
		t.Run(name, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) { test(t, p, option) })
		})
	}
}

func TestLostSubjectIsReported(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		r, _ := p.program(t, func(*subscriber.Msg) {}, subscriber.Replay())
		p.holdOnly(t, "b")
		r.expectCause(t, subscriber.EventReplayFailed, "holds only b")
		p.holdOnly(t, "a", "b")
		r.expectRepair(t)
	})
}

func TestPauseIsReported(t *testing.T) {
	withDurableAndWorkers(t, func(t *testing.T, p *slowPath, option subscriber.Option) {
		r, _ := p.program(t, func(*subscriber.Msg) {}, option)
		p.api(t, "CONSUMER.PAUSE.S.d", map[string]any{"pause_until": time.Now().Add(91 * time.Second)})
		r.expectCause(t, subscriber.EventStalled, "paused")
		r.expectRepair(t)
	})
}

func TestStrayReachesNoHandler(t *testing.T) {
	for _, retention := range []string{"limits", "workqueue", "interest"} {
		t.Run(retention, func(t *testing.T) {
			withDurableAndWorkers(t, func(t *testing.T, p *slowPath, option subscriber.Option) {
				p.api(t, "STREAM.DELETE.S", nil)
				p.add(t, "S", map[string]any{"storage": "memory", "retention": retention}, "a", "b")
				var log passLog
				r, _ := p.program(t, log.handler(func(*subscriber.Msg) {}), option)
				p.changeFilter(t, "d", "*")
				p.fill(t, "b", 1, 1)
				r.expectCause(t, subscriber.EventReplayFailed, "filter_subject")
				if p.isAllAcked(t) {
					t.Fatal("the message was acked while the filter covered it")
				}
				p.changeFilter(t, "d", "a")
				if retention != "limits" {
					r.expectCause(t, subscriber.EventStalled, "message 1 on b")
					p.api(t, "STREAM.MSG.DELETE.S", map[string]any{"seq": 1, "no_erase": true})
				}
				p.fill(t, "a", 1, 1)
				r.expectRepair(t)
				log.expect(t, 1, 2)
				if !p.isAllAcked(t) {
					t.Error("a message is left")
				}
			})
		})
	}
}

func TestReplayReplacesAChangedConsumer(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		var log passLog
		p.program(t, log.handler(func(*subscriber.Msg) {}), subscriber.Replay())
		p.changeFilter(t, p.api(t, "CONSUMER.NAMES.S", nil)["consumers"].([]any)[0].(string), "*")
		p.fillPairs(t, 2, 1)
		time.Sleep(time.Second)
		log.expect(t, 1, 2, 4)
	})
}

func TestAcceptedFilterDeliversEarlierSubjects(t *testing.T) {
	withDurableAndWorkers(t, func(t *testing.T, p *slowPath, option subscriber.Option) {
		p.fillPairs(t, 1, 1)
		p.holdOnly(t, "a")
		p.addConsumer(t, map[string]any{"max_ack_pending": 1})
		var log passLog
		p.program(t, log.handler(func(*subscriber.Msg) {}), option)
		time.Sleep(time.Second)
		log.expect(t, 1, 1, 2)
	})
}

func TestStartDoesNotRepeatTheEventOfACheck(t *testing.T) {
	withDurableAndWorkers(t, func(t *testing.T, p *slowPath, option subscriber.Option) {
		r, _ := p.program(t, func(*subscriber.Msg) {}, option)
		p.changeFilter(t, "d", "*")
		r.expectCause(t, subscriber.EventReplayFailed, "filter_subject")
		p.fill(t, "b", 1, 1)
		r.expectCause(t, subscriber.EventReplayFailed, "filter_subject")
		p.changeFilter(t, "d", "a")
		r.expectRepair(t)
	})
}
