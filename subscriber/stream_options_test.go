package subscriber_test

import (
	"testing"
	"time"

	"vigil/broker"
	"vigil/subscriber"
)

// expectStart stores the messages 1 to 3, subscribes, and stores message 4. The subscription must
// handle all messages from first on, and ack them at the consumer d.
func expectStart(t *testing.T, retention string, first uint64, opts ...subscriber.Option) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.recreate(t, map[string]any{"retention": retention})
		p.fill(t, "a", 3, 1)
		time.Sleep(time.Second)
		var log passLog
		p.program(t, log.handler(taking(t, 0)), opts...)
		p.fill(t, "a", 1, 1)
		time.Sleep(time.Second)
		log.expect(t, 1, upTo(4)[first-1:]...)
		if !p.isAllAcked(t) {
			t.Error("the consumer has unacked messages")
		}
	})
}

func TestStartOfANewConsumer(t *testing.T) {
	fromNow := subscriber.FromNow()
	for kind, name := range map[string]subscriber.ReplayOption{"Durable": subscriber.Durable("d"), "Workers": subscriber.Workers("d")} {
		t.Run(kind, func(t *testing.T) {
			t.Run("default", func(t *testing.T) { expectStart(t, "limits", 1, subscriber.Replay(name)) })
			t.Run("FromNow", func(t *testing.T) { expectStart(t, "limits", 4, subscriber.Replay(name, fromNow)) })
			t.Run("FromNow first", func(t *testing.T) { expectStart(t, "limits", 4, subscriber.Replay(fromNow, name)) })
			t.Run("work queue", func(t *testing.T) { expectStart(t, "workqueue", 1, subscriber.Replay(name, fromNow)) })
		})
	}
}

func TestReplaysAreCombined(t *testing.T) {
	durable := subscriber.Replay(subscriber.Durable("d"))
	fromNow := subscriber.Replay(subscriber.FromNow())
	fromSecond := subscriber.Replay(subscriber.FromSequence(2))
	for name, tc := range map[string]struct {
		opts  []subscriber.Option
		first uint64
	}{
		"an empty one":         {[]subscriber.Option{durable, subscriber.Replay()}, 1},
		"name, then start":     {[]subscriber.Option{durable, fromSecond}, 2},
		"start, then name":     {[]subscriber.Option{fromNow, durable}, 4},
		"the later start wins": {[]subscriber.Option{fromNow, durable, fromSecond}, 2},
		"the later name wins":  {[]subscriber.Option{subscriber.Replay(subscriber.Workers("other")), durable}, 1},
	} {
		t.Run(name, func(t *testing.T) { expectStart(t, "limits", tc.first, tc.opts...) })
	}
}
