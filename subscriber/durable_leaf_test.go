//go:build slow

package subscriber_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

// startSmallHub starts a hub and its leaf node with a max_payload of 8 KiB. The hub has the stream S and Durable's consumer d.
func startSmallHub(t *testing.T) (b *streaming, leafURL string) {
	hub, leaf := natsserver.StartHubAndLeaf(t, 8<<10)
	b = &streaming{url: urlOf(hub), pub: connectPublisher(t, urlOf(hub), publisher.Config{})}
	b.add(t, "S", nil, "s.*", "other")
	b.addConsumer(t, map[string]any{"filter_subject": "s.*", "ack_wait": 5 * time.Second, "max_ack_pending": 256})
	return b, urlOf(leaf)
}

// fetchAndAckFirst fetches n messages of the consumer d as an earlier run, and acks the first.
func (s *streaming) fetchAndAckFirst(t *testing.T, n int) []*subscriber.Msg {
	earlier := connect(t, s.url, subscriber.Config{})
	taken := mustSubscribe(t, earlier, "taken")
	flush(t, earlier)
	pull := &publisher.Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.S.d", Reply: "taken", Data: fmt.Append(nil, n)}
	testenv.Must(t, s.pub.PublishMsg(within(t), pull))
	fetched := take(t, taken, n)
	testenv.MustGet[*publisher.Msg](t)(s.pub.Request(within(t), fetched[0].Reply, nil))
	return fetched
}

func TestDurableListsOnlySubjectsThatFitALeafConnection(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		subjects int
		isAtHub  bool
		want     string
	}{
		"few at the leaf node":  {3, false, "no message was missed"},
		"many at the leaf node": {50, false, "unknown"},
		"many at the hub":       {50, true, "no message was missed"},
	} {
		t.Run(name, func(t *testing.T) {
			b, url := startSmallHub(t)
			if tc.isAtHub {
				url = b.url
			}
			b.store(t, "other", 0, 1)
			for i := range tc.subjects {
				b.store(t, fmt.Sprintf("s.%0200d", i), 0, 1)
			}
			b.fetchAndAckFirst(t, 1)
			b.api(t, "STREAM.PURGE.S", map[string]int{"seq": 2})
			r := newCutReader(t, url, newDoor().dial)
			s := replaying(t, r.Subscriber, "s.*", subscriber.Durable("d"), subscriber.InDomain("hub"))
			take(t, s, tc.subjects-1)
			e := r.events.Next(t, subscriber.EventCaughtUp)
			if !strings.Contains(e.String(), tc.want) {
				t.Errorf("want %q:\n%v", tc.want, &r.events)
			}
		})
	}
}

// The list of the holes exceeds max_payload. nats-server 2.10 delivers the last message only to a reader that has this list.
// Later servers would close the leaf connection.
func TestDurableContinuesAfterALargePurgeBeyondALeafConnection(t *testing.T) {
	t.Parallel()
	b, url := startSmallHub(t)
	b.store(t, "s.a", 0, 2)
	b.store(t, "s.b", 0, 1)
	b.store(t, "s.a", 2, 3)
	b.store(t, "s.b", 0, 2500)
	held := b.fetchAndAckFirst(t, 4)[1]
	b.api(t, "STREAM.PURGE.S", map[string]string{"filter": "s.b"})
	b.store(t, "s.a", 3, 4)
	s := replaying(t, connectReplay(t, url, subscriber.Config{}), "s.*", subscriber.Durable("d"))
	for range 6 {
		testenv.MustGet[*publisher.Msg](t)(b.pub.Request(within(t), held.Reply, []byte("+WPI")))
		time.Sleep(time.Second) // a reader looks for holes after it has waited for 3 s
	}
	testenv.MustGet[*publisher.Msg](t)(b.pub.Request(within(t), held.Reply, []byte("-NAK")))
	expect(t, s, 1, 4)
}
