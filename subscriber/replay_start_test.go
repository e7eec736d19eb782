package subscriber_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestReplayStarts(t *testing.T) { keepers(t, replayStarts) }

func replayStarts(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.add(t, "ORDERS", map[string]any{"storage": "memory", "max_msgs": 8}, "orders")
	b.store(t, "orders", 1, 11) // each number is its sequence; the stream has dropped 1 and 2
	stored := b.api(t, "STREAM.MSG.GET.ORDERS", map[string]any{"seq": 7})["message"].(map[string]any)
	seventh, err := time.Parse(time.RFC3339Nano, stored["time"].(string))
	if err != nil {
		t.Fatal(err)
	}
	ev := new(eventlog.Log)
	sub := connectReplay(t, b.url, subscriber.Config{OnEvent: ev.Add})
	var all []*subscriber.Subscription
	for _, c := range []struct {
		start subscriber.ReplayOption
		first int
	}{
		{subscriber.FromBeginning(), 3},
		{subscriber.FromSequence(1), 3},
		{subscriber.FromSequence(5), 5},
		{subscriber.FromSequence(11), 11},
		{subscriber.FromTime(time.Time{}), 3},
		{subscriber.FromTime(seventh), 7},
		{subscriber.FromTime(seventh.AddDate(1000, 0, 0)), 11},
	} {
		s := replaying(t, sub, "orders", c.start)
		expect(t, s, c.first, 11)
		all = append(all, s)
	}
	if e := ev.Next(t, subscriber.EventCaughtUp); e.Dropped.Messages != 2 {
		t.Errorf("%v, want 2 dropped messages", e)
	}
	for _, opts := range [][]subscriber.ReplayOption{
		{subscriber.FromSequence(0)}, {subscriber.FromSequence(12)}, {subscriber.FromBeginning(), subscriber.FromSequence(1)},
	} {
		if _, err := sub.Subscribe("orders", subscriber.Replay(opts...)); !errors.Is(err, subscriber.ErrBadOption) {
			t.Errorf("a start that is not valid: %v", err)
		}
	}

	// A durable subscription uses the start only the first time.
	durable := replaying(t, sub, "orders", subscriber.Durable("billing"), subscriber.FromSequence(9))
	expect(t, durable, 9, 10) // leaves the loop, so 9 is not acked
	if err := durable.Unsubscribe(); err != nil {
		t.Fatal(err)
	}
	expect(t, replaying(t, sub, "orders", subscriber.Durable("billing"), subscriber.FromBeginning()), 9, 11)

	b.store(t, "orders", 11, 12)
	for _, s := range all {
		expect(t, s, 11, 12)
	}
}

// The stream is replaced before the durable consumer is created. The connection is lost before the subscriber can
// detect that.
func TestReplayOfAReplacedStreamAfterALoss(t *testing.T) {
	keepers(t, replayOfAReplacedStreamAfterALoss)
}

func replayOfAReplacedStreamAfterALoss(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	memory := map[string]any{"storage": "memory"}
	b.keepDirectory(t)
	b.add(t, "ORDERS", memory, "orders")
	b.store(t, "orders", 0, 3)
	creating, replaced := make(chan struct{}), make(chan struct{})
	var isCreated, isLost atomic.Bool
	way := newDoor()
	way.shut()
	sub := connect(t, b.url, subscriber.Config{NoWait: true, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := way.dial(ctx, network, address)
		return hooked{nc, func(data []byte) {
			switch text := string(data); {
			case strings.Contains(text, "CONSUMER.CREATE") && !isCreated.Swap(true):
				close(creating)
				select {
				case <-replaced:
				case <-t.Context().Done():
				}
			case strings.Contains(text, "STREAM.INFO") && isCreated.Load() && !isLost.Swap(true):
				nc.Close()
			}
		}}, err
	}})
	s := replaying(t, sub, "orders", subscriber.Durable("billing"))
	way.let()
	testenv.Await(t, "the request for a consumer", creating)
	b.api(t, "STREAM.DELETE.ORDERS", nil)
	b.add(t, "ORDERS", memory, "orders")
	b.store(t, "orders", 3, 8)
	close(replaced)
	expect(t, s, 3, 4)
}

// Store and Subscribe return a refusal of JetStream, and do not try again until their time is over.
func TestJetStreamRefuses(t *testing.T) { keepers(t, jetStreamRefuses) }

func jetStreamRefuses(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.add(t, "ORDERS", map[string]any{"storage": "memory", "max_msgs": 1, "discard": "new", "max_consumers": 1}, "orders")
	b.store(t, "orders", 0, 1)
	sub := connectReplay(t, b.url, subscriber.Config{})
	_, err := from(t, sub).Store(within(t), "orders", nil)
	if e, ok := errors.AsType[*publisher.JetStreamError](err); !ok || e.Description != "maximum messages exceeded" || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("store in a full stream: %v", err)
	}
	replaying(t, sub, "orders")
	_, err = sub.Subscribe("orders", subscriber.Replay(subscriber.Durable("billing")))
	if e, ok := errors.AsType[*subscriber.JetStreamError](err); !ok || !strings.Contains(e.Description, "maximum consumers") {
		t.Errorf("one consumer too many: %v", err)
	}
}
