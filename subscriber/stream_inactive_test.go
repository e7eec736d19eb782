package subscriber_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/subscriber"
)

// The server must not delete a consumer for its inactive_threshold while a subscription has it.
func TestConsumerStaysActive(t *testing.T) {
	for _, threshold := range []time.Duration{400 * time.Millisecond, 2 * time.Second} {
		run := func(name string, test func(*testing.T, *slowPath)) {
			t.Run(name+", "+threshold.String(), func(t *testing.T) {
				onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
					p.addConsumer(t, map[string]any{"filter_subject": "a", "max_ack_pending": 1, "inactive_threshold": threshold})
					p.store(t, "a", 0, 2)
					test(t, p)
				})
			})
		}
		run("before the first loop", func(t *testing.T, p *slowPath) {
			s := replaying(t, connectReplay(t, p.url, subscriber.Config{Dial: p.dial}), "a", subscriber.Durable("d"))
			time.Sleep(time.Minute)
			p.expectNoDelivery(t)
			expect(t, s, 0, 2)
		})
		for name, option := range map[string]subscriber.Option{"Durable": asDurable, "Workers": asWorkers} {
			run("long handler of "+name, func(t *testing.T, p *slowPath) {
				var log passLog
				p.program(t, log.handler(taking(t, time.Minute)), option)
				time.Sleep(3 * time.Minute)
				log.expect(t, 1, 1, 2)
			})
		}
		run("not after Unsubscribe", func(t *testing.T, p *slowPath) {
			s := replaying(t, connectReplay(t, p.url, subscriber.Config{Dial: p.dial}), "a", subscriber.Durable("d"))
			testenv.Must(t, s.Unsubscribe())
			time.Sleep(time.Minute)
			if n := p.api(t, "CONSUMER.NAMES.S", nil)["total"]; n != 0.0 {
				t.Errorf("the stream has %v consumers", n)
			}
		})
	}
}

// The loop begins when the server has deleted an unused consumer with a longer inactive_threshold.
func TestConsumerStaysActiveAtNATSServer(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	const threshold = 10 * time.Second // longer than a stall of a busy machine
	const jitter = time.Second         // nats-server adds up to this
	b := startStreaming(t, func(t testing.TB, dir string, _ int) (string, func()) {
		s := natsserver.Start(t, server.Options{JetStream: true, StoreDir: dir})
		return urlOf(s), func() { natsserver.Stop(s) }
	})
	b.add(t, "S", nil, "a")
	b.store(t, "a", 0, 2)
	sub := connect(t, b.url, subscriber.Config{})
	deletions := testenv.MustGet[*subscriber.Subscription](t)(sub.Subscribe("$JS.EVENT.ADVISORY.CONSUMER.DELETED.S.unused"))
	b.addConsumer(t, map[string]any{"max_ack_pending": 1, "inactive_threshold": threshold})
	s := replaying(t, sub, "a", subscriber.Durable("d"))
	b.api(t, "CONSUMER.CREATE.S.unused", map[string]any{"stream_name": "S", "config": map[string]any{
		"durable_name": "unused", "ack_policy": "explicit", "inactive_threshold": threshold + jitter}})
	take(t, deletions, 1)
	b.expectNoDelivery(t)
	expect(t, s, 0, 2)
}

func TestConsumerStaysActiveWithoutARequest(t *testing.T) {
	states := map[string]func(*testing.T, *slowPath, *cutReader){
		"no API after a reconnect": func(t *testing.T, p *slowPath, r *cutReader) {
			p.diverts.Store(true)
			r.conn.Load().Close()
			time.Sleep(9 * time.Second)
			p.diverts.Store(false)
		},
		"another subscription blocks": func(t *testing.T, p *slowPath, r *cutReader) {
			s := testenv.MustGet[*subscriber.Subscription](t)(r.Subscribe("b", subscriber.MaxPending(1, 0), subscriber.Block(time.Minute)))
			testenv.Must(t, r.Flush(t.Context()))
			p.fill(t, "b", 5, 1)
			time.Sleep(20 * time.Second)
			testenv.Must(t, s.Unsubscribe())
		},
	}
	for state, enter := range states {
		for name, option := range map[string]subscriber.Option{"Durable": asDurable, "Workers": asWorkers} {
			t.Run(name+", "+state, func(t *testing.T) {
				onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
					p.addConsumer(t, map[string]any{"filter_subject": "a", "max_ack_pending": 1, "inactive_threshold": 5 * time.Second})
					r, _ := p.program(t, taking(t, 0), option)
					time.Sleep(time.Second / 2)
					enter(t, p, r)
					time.Sleep(10 * time.Second)
					p.expectNoDelivery(t)
				})
			})
		}
	}
}

func TestReplayContinuesAfterItsConsumerExpired(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		var log passLog
		r, _ := p.program(t, log.handler(taking(t, 2*time.Minute)), subscriber.Replay(), subscriber.MaxPending(2, 0))
		p.fill(t, "a", 10, 1)
		time.Sleep(25 * time.Minute)
		log.expect(t, 1, upTo(10)...)
		if len(r.events.All(subscriber.EventReplayFailed)) > 0 {
			t.Error(&r.events)
		}
	})
}

// The login may ack only real messages.
func TestRefusedEmptyAckIsNoError(t *testing.T) {
	permissions := &broker.Permissions{Publish: broker.Subjects{Deny: []string{"$JS.ACK.S.d.*.0.>"}}}
	cfg := broker.Config{NoAuthUser: "u", Users: []broker.User{{Name: "u", Permissions: permissions}}}
	onSlowPath(t, cfg, func(t *testing.T, p *slowPath) {
		p.addConsumer(t, map[string]any{"filter_subject": "a", "max_ack_pending": 1, "inactive_threshold": time.Hour})
		r := newCutReader(t, p.url, p.dial)
		s := replaying(t, r.Subscriber, "a", subscriber.Durable("d"))
		time.Sleep(time.Minute)
		if n := p.inProgress.Load(); n != 1 {
			t.Errorf("%d empty acks, want none after the refusal of the first", n)
		}
		testenv.Must(t, r.Flush(t.Context()))
		if len(r.events.All(subscriber.EventReplayFailed)) > 0 {
			t.Error(&r.events)
		}
		p.store(t, "a", 0, 2)
		expect(t, s, 0, 2)
	})
}

// expectNoDelivery checks that the consumer d exists, and has delivered nothing.
func (s *streaming) expectNoDelivery(t *testing.T) {
	t.Helper()
	delivered := s.api(t, "CONSUMER.INFO.S.d", nil)["delivered"].(map[string]any)
	if n := delivered["consumer_seq"]; n != 0.0 {
		t.Errorf("the consumer has made %v deliveries", n)
	}
}
