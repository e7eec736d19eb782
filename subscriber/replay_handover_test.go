package subscriber_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// addDurable creates the consumer d, as an earlier program has left it.
func (p *slowPath) addDurable(t *testing.T, deliverPolicy string) {
	p.api(t, "CONSUMER.CREATE.S.d.a", map[string]any{"stream_name": "S", "config": map[string]any{
		"durable_name": "d", "filter_subject": "a", "deliver_policy": deliverPolicy,
		"ack_policy": "explicit", "ack_wait": 5 * time.Second, "max_ack_pending": 256}})
}

// fetch takes one message of d as another program, and returns a function that answers it.
func (p *slowPath) fetch(t *testing.T) (answer func(string)) {
	other := connectReplay(t, p.url, subscriber.Config{Dial: p.dial})
	got := make(chan string, 1)
	inbox := fmt.Sprintf("inbox.%p", other)
	testenv.MustGet[*subscriber.Subscription](t)(other.SubscribeFunc(inbox, func(m *subscriber.Msg) { got <- strings.Clone(m.Reply) }))
	time.Sleep(time.Millisecond)
	testenv.Must(t, p.pub.PublishMsg(t.Context(), &publisher.Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.S.d", Reply: inbox}))
	ackSubject := <-got
	return func(text string) {
		testenv.MustGet[*publisher.Msg](t)(p.pub.Request(t.Context(), ackSubject, []byte(text)))
	}
}

func (r *cutReader) expectReport(t *testing.T, want string) {
	t.Helper()
	time.Sleep(3 * time.Second)
	all := r.events.All(subscriber.EventCaughtUp)
	if len(all) != 1 || !strings.Contains(all[0].Event.String(), want) {
		t.Errorf("want %q once:\n%v", want, &r.events)
	}
}

// The last message of the killed program reaches its ack_wait 3 s before the others.
func TestDurableKeepsTheOrderAfterAKill(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.api(t, "STREAM.UPDATE.S", map[string]any{"name": "S", "storage": "memory", "subjects": []string{"a"}})
		p.addDurable(t, "all")
		p.fill(t, "a", 4, 1)
		first, second := p.fetch(t), p.fetch(t)
		p.fetch(t)
		time.Sleep(3 * time.Second)
		first("+WPI")
		second("+WPI")
		r := newCutReader(t, p.url, p.dial)
		r.read(t, subscriber.Durable("d"))
		r.expect(t, 1, 4)
		r.expectReport(t, "4 messages received late; no message was missed")
	})
}

func TestDurableProvesNothingAfterAPurgeBetweenRuns(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.addDurable(t, "all")
		p.fill(t, "a", 4, 1)
		p.fetch(t)("+ACK")
		p.api(t, "STREAM.PURGE.S", map[string]int{"seq": 4})
		r := newCutReader(t, p.url, p.dial)
		r.read(t, subscriber.Durable("d"))
		r.expectReport(t, "the stream had removed")
	})
}

// awayAfterTwo returns a reader that has handled two messages, and has no connection until its door opens.
func awayAfterTwo(t *testing.T, p *slowPath, opts ...subscriber.ReplayOption) *cutReader {
	r := newCutReader(t, p.url, p.dial)
	r.read(t, opts...)
	p.fill(t, "a", 2, 1)
	r.expect(t, 1, 2)
	time.Sleep(2 * time.Second)
	r.door.shut()
	r.conn.Load().Close()
	time.Sleep(10 * time.Millisecond)
	return r
}

func TestDurableProvesNothingWithAReplacedConsumer(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		r := awayAfterTwo(t, p, subscriber.Durable("d"))
		p.api(t, "CONSUMER.DELETE.S.d", nil)
		p.fill(t, "a", 2, 1)
		p.addDurable(t, "new")
		r.door.let()
		r.expectReport(t, "it is unknown")
	})
}

func TestDurableReclaimsNothingFromAProgramWithoutARequest(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		r := awayAfterTwo(t, p, subscriber.Durable("d"))
		p.dropStaleRequests(t)
		p.fill(t, "a", 2, 1)
		p.fetch(t)("+ACK")
		p.fetch(t)
		r.door.let()
		time.Sleep(3 * time.Second)
		if len(r.got) > 0 {
			t.Errorf("both programs have message %d", <-r.got)
		}
	})
}

func TestEventsOmitUnconfirmedAcks(t *testing.T) {
	for _, hasPublisher := range []bool{false, true} {
		t.Run(fmt.Sprint("publisher ", hasPublisher), func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				r := newCutReader(t, p.url, p.dial)
				if hasPublisher {
					testenv.MustGet[*publisher.Publisher](t)(publisher.From(r.Subscriber))
				}
				cut := func(*subscriber.Msg) { r.door.shut() } // no PONG confirms the ack
				testenv.MustGet[*subscriber.Subscription](t)(r.SubscribeFunc("a", cut, subscriber.Replay(subscriber.Durable("d"))))
				p.fill(t, "a", 1, 1)
				time.Sleep(100 * time.Millisecond)
				r.conn.Load().Close()
				r.door.let()
				for _, kind := range []subscriber.EventKind{subscriber.EventLost, subscriber.EventResumed} {
					e := r.events.Next(t, kind)
					if e.Unconfirmed.Messages == 0 || strings.Contains(e.String(), "unconfirmed") != hasPublisher {
						t.Errorf("%v, with %v", e, e.Unconfirmed)
					}
				}
			})
		})
	}
}
