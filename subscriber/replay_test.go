package subscriber_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

// keeper starts a broker that stores streams in a directory. Port 0 means any free port.
type keeper func(t testing.TB, dir string, port int) (url string, stop func())

// keepers runs a test with each broker that supports streams.
func keepers(t *testing.T, test func(t *testing.T, keep keeper)) {
	t.Parallel()
	t.Run("vigil", func(t *testing.T) {
		t.Parallel()
		test(t, keepInBroker)
	})
	t.Run("nats-server", func(t *testing.T) {
		t.Parallel()
		test(t, func(t testing.TB, dir string, port int) (url string, stop func()) {
			s := natsserver.Start(t, server.Options{Port: port, JetStream: true, StoreDir: dir})
			return urlOf(s), func() { natsserver.Stop(s) }
		})
	})
}

func keepInBroker(t testing.TB, dir string, port int) (url string, stop func()) {
	b, err := broker.Start(broker.Config{Port: cmp.Or(port, broker.RandomPort), Participants: []broker.Participant{jetstream.New(jetstream.Config{Dir: dir})}})
	if err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		if err := b.Shutdown(within(t)); err != nil {
			t.Errorf("broker: shutdown: %v", err)
		}
	})
	t.Cleanup(stop)
	return b.URL(), stop
}

// streaming is a broker with streams, and a publisher for requests to the JetStream API.
type streaming struct {
	keep keeper
	stop func()
	dir  string
	url  string
	pub  *publisher.Publisher
}

func startStreaming(t testing.TB, keep keeper) *streaming {
	t.Helper()
	s := &streaming{keep: keep, dir: t.TempDir()}
	s.url, s.stop = keep(t, s.dir, testenv.Port(t))
	s.pub = connectPublisher(t, s.url, publisher.Config{})
	return s
}

// restart stops the broker and starts it again at the same address, with its stored streams. Publish calls wait
// meanwhile.
func (s *streaming) restart(t testing.TB) {
	t.Helper()
	s.pub.Close()
	s.stop()
	u, err := url.Parse(s.url)
	if err != nil {
		t.Fatal(err)
	}
	port, err := strconv.Atoi(u.Port())
	if err != nil {
		t.Fatal(err)
	}
	s.url, s.stop = s.keep(t, s.dir, port)
	s.pub = connectPublisher(t, s.url, publisher.Config{})
}

// door allows or prevents connections of a subscriber.
type door struct {
	mu   sync.Mutex
	open chan struct{}
}

func newDoor() *door { d := &door{open: make(chan struct{})}; close(d.open); return d }

func (d *door) shut() { d.mu.Lock(); d.open = make(chan struct{}); d.mu.Unlock() }
func (d *door) let()  { d.mu.Lock(); close(d.open); d.mu.Unlock() }

func (d *door) dial(ctx context.Context, network, address string) (net.Conn, error) {
	d.mu.Lock()
	open := d.open
	d.mu.Unlock()
	select {
	case <-open:
		return new(net.Dialer).DialContext(ctx, network, address)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// api makes a request to JetStream, which must succeed.
func (s *streaming) api(t testing.TB, to string, request any) map[string]any {
	t.Helper()
	var body []byte
	if request != nil {
		var err error
		if body, err = json.Marshal(request); err != nil {
			t.Fatal(err)
		}
	}
	reply, err := s.pub.Request(within(t), "$JS.API."+to, body)
	if err != nil {
		t.Fatalf("%s: %v", to, err)
	}
	var answer map[string]any
	if err := json.Unmarshal(reply.Data, &answer); err != nil || answer["error"] != nil {
		t.Fatalf("%s: %s (%v)", to, reply.Data, err)
	}
	return answer
}

// add creates a stream for these subjects.
func (s *streaming) add(t testing.TB, name string, more map[string]any, subjects ...string) {
	t.Helper()
	config := map[string]any{"name": name, "subjects": subjects, "storage": "file", "retention": "limits"}
	maps.Copy(config, more)
	s.api(t, "STREAM.CREATE."+name, config)
}

// keepDirectory creates a stream that the test does not use. After the last stream of an account is deleted,
// nats-server removes the account's directory in the background. A stream that is created at that moment fails.
func (s *streaming) keepDirectory(t testing.TB) {
	t.Helper()
	s.add(t, "UNUSED", nil, "unused")
}

// store publishes the numbers in this range, and waits until the stream has them.
func (s *streaming) store(t testing.TB, subject string, from, to int) {
	t.Helper()
	ctx := within(t)
	for n := from; n < to; n++ {
		reply, err := s.pub.Request(ctx, subject, []byte(strconv.Itoa(n)))
		if err != nil {
			t.Fatalf("store %d: %v", n, err)
		}
		if strings.Contains(string(reply.Data), "error") {
			t.Fatalf("store %d: %s", n, reply.Data)
		}
	}
}

// expect receives the numbers in this range, each once and in order.
func expect(t testing.TB, s *subscriber.Subscription, from, to int) {
	t.Helper()
	if from == to {
		return
	}
	next := from
	for m, err := range s.Messages(within(t)) {
		if err != nil {
			t.Fatalf("waiting for %d: %v", next, err)
		}
		if string(m.Data) != strconv.Itoa(next) {
			t.Fatalf("got %s as %d, want %d", m.Data, m.Sequence, next)
		}
		if next++; next == to {
			return
		}
	}
	t.Fatalf("the loop ended before %d", next)
}

// connectReplay connects a subscriber with the default heartbeat. A subscription with Replay checks its consumer four
// times in the heartbeat's bound, so a long heartbeat would make the tests slow.
func connectReplay(t testing.TB, url string, cfg subscriber.Config) *subscriber.Subscriber {
	t.Helper()
	cfg.Heartbeat = heartbeat.Default()
	return connect(t, url, cfg)
}

func replaying(t testing.TB, sub *subscriber.Subscriber, subject string, opts ...subscriber.ReplayOption) *subscriber.Subscription {
	t.Helper()
	s, err := sub.Subscribe(subject, subscriber.Replay(opts...))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestReplayStartsWithNewMessages(t *testing.T) { keepers(t, replayStartsWithNewMessages) }

func replayStartsWithNewMessages(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.add(t, "ORDERS", nil, "orders.>")
	b.store(t, "orders.new", 0, 10)
	sub := connectReplay(t, b.url, subscriber.Config{})
	s := replaying(t, sub, "orders.>")
	b.store(t, "orders.new", 10, 200)
	expect(t, s, 10, 200)
	if err := sub.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
}

// The server is restarted twice. Messages that are stored while the subscriber has no connection arrive as well, and
// are counted.
func TestReplayContinuesAfterLoss(t *testing.T) {
	testenv.NeedAll(t)
	keepers(t, replayContinuesAfterLoss)
}

func replayContinuesAfterLoss(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.add(t, "ORDERS", nil, "orders.>")
	ev := new(eventlog.Log)
	way := newDoor()
	sub := connectReplay(t, b.url, subscriber.Config{OnEvent: ev.Add, Dial: way.dial})
	s := replaying(t, sub, "orders.>")
	n := 0
	for range 3 {
		b.store(t, "orders.new", n, n+50)
		expect(t, s, n, n+50)
		n += 50
		way.shut()
		b.restart(t)
		b.store(t, "orders.new", n, n+50)
		way.let()
		if late := ev.Next(t, subscriber.EventCaughtUp); late.Err != nil || late.Late != 50 || !late.NoneMissed {
			t.Errorf("%v: want 50, and none missing", late)
		}
		expect(t, s, n, n+50)
		n += 50
	}
}

func TestReplayWithoutStream(t *testing.T) { keepers(t, replayWithoutStream) }

func replayWithoutStream(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.add(t, "NEW", nil, "orders.new")
	b.add(t, "OLD", nil, "orders.old", "orders.older")
	b.add(t, "JOBS", map[string]any{"retention": "workqueue"}, "jobs.*")
	b.add(t, "PART", nil, "part.a")
	sub := connectReplay(t, b.url, subscriber.Config{})
	for _, c := range []struct {
		subject string
		is      error
		words   string
		opts    []subscriber.ReplayOption
	}{
		{"bills.>", subscriber.ErrNoStream, "for jobs, add --retention work", nil},
		{"orders.*", nil, "several streams", nil},
		{"part.*", nil, "holds only part.a", nil},
		{"jobs.1", nil, "Durable", nil},
		{"orders.new", subscriber.ErrNoStream, "no stream has the name", []subscriber.ReplayOption{subscriber.FromStream("OTHER")}},
		{"orders.new", subscriber.ErrBadOption, "want a name", []subscriber.ReplayOption{subscriber.Durable("a.b")}},
	} {
		_, err := sub.Subscribe(c.subject, subscriber.Replay(c.opts...))
		if err == nil || c.is != nil && !errors.Is(err, c.is) || !strings.Contains(err.Error(), c.words) {
			t.Errorf("%s: %v, want %q", c.subject, err, c.words)
		}
	}
	part := replaying(t, sub, "part.*", subscriber.FromStream("PART"))
	b.store(t, "part.a", 0, 3)
	expect(t, part, 0, 3)

	plain := natsserver.Start(t, server.Options{})
	_, err := connectReplay(t, urlOf(plain), subscriber.Config{}).Subscribe("orders.>", subscriber.Replay())
	if !errors.Is(err, subscriber.ErrNoStream) || !strings.Contains(err.Error(), "no JetStream") {
		t.Errorf("without JetStream: %v", err)
	}
}

// The stream changes in different ways while the subscriber has no connection.
func TestReplayFindsAnotherStream(t *testing.T) {
	testenv.NeedAll(t)
	keepers(t, replayFindsAnotherStream)
}

func replayFindsAnotherStream(t *testing.T, keep keeper) {
	for _, c := range []struct {
		name string
		away func(b *streaming, t *testing.T)
		next int // sequence of the first message that still exists
		end  int // one more than the sequence of the last message
		gone int64
		anew bool
	}{
		{"purged", func(b *streaming, t *testing.T) {
			b.store(t, "orders.new", 10, 20)
			b.api(t, "STREAM.PURGE.ORDERS", nil)
			b.store(t, "orders.new", 20, 30)
		}, 20, 30, 10, false},
		{"all expired", func(b *streaming, t *testing.T) {
			b.store(t, "orders.new", 10, 30)
			b.api(t, "STREAM.PURGE.ORDERS", map[string]any{"seq": 28})
		}, 27, 30, 17, false},
		{"made anew, shorter", func(b *streaming, t *testing.T) {
			b.keepDirectory(t)
			b.api(t, "STREAM.DELETE.ORDERS", nil)
			b.add(t, "ORDERS", nil, "orders.>")
			b.store(t, "orders.new", 10, 13)
		}, 10, 13, 0, true},
		{"made anew, longer", func(b *streaming, t *testing.T) {
			b.keepDirectory(t)
			b.api(t, "STREAM.DELETE.ORDERS", nil)
			b.add(t, "ORDERS", nil, "orders.>")
			b.store(t, "orders.new", 10, 40)
		}, 10, 40, 0, true},
		{"the last message deleted", func(b *streaming, t *testing.T) {
			b.api(t, "STREAM.MSG.DELETE.ORDERS", map[string]any{"seq": 10})
			b.store(t, "orders.new", 10, 13)
		}, 10, 13, 0, false},
	} {
		for _, opts := range [][]subscriber.ReplayOption{nil, {subscriber.Durable("billing")}} {
			t.Run(fmt.Sprint(c.name, ", durable: ", len(opts) > 0), func(t *testing.T) {
				t.Parallel()
				b := startStreaming(t, keep)
				b.add(t, "ORDERS", nil, "orders.>")
				ev := new(eventlog.Log)
				way := newDoor()
				sub := connectReplay(t, b.url, subscriber.Config{OnEvent: ev.Add, Dial: way.dial})
				s := replaying(t, sub, "orders.>", opts...)
				b.store(t, "orders.new", 0, 10)
				seen := 0
				last := -1
				for m, err := range s.Messages(within(t)) {
					if err != nil {
						t.Fatal(err)
					}
					if string(m.Data) != strconv.Itoa(seen) {
						t.Fatalf("got %s, want %d", m.Data, seen)
					}
					if seen++; seen == 10 {
						// Handled only when the loop asks again: what follows is taken by the same loop.
						way.shut()
						b.restart(t)
						c.away(b, t)
						way.let()
						seen = c.next
						last = c.end
					}
					if seen == last {
						break
					}
				}
				if seen != last {
					t.Fatalf("the loop ended before %d", seen)
				}
				late := ev.Next(t, subscriber.EventCaughtUp)
				// After a restart, the deleted message may have been a new one, at a sequence that the stream had lost.
				hasProof := c.gone == 0 && !c.anew && c.name != "the last message deleted"
				if late.Dropped.Messages != c.gone || (late.Err != nil) != c.anew || late.NoneMissed != hasProof {
					t.Errorf("%v: want %d gone, anew: %v", late, c.gone, c.anew)
				}
			})
		}
	}
}

// The consumer is deleted while a loop handles a message. Or the whole stream is deleted, and
// created again. The loop continues.
func TestReplayWithoutItsConsumer(t *testing.T) {
	testenv.NeedAll(t)
	keepers(t, replayWithoutItsConsumer)
}

func replayWithoutItsConsumer(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.keepDirectory(t)
	for i, opts := range [][]subscriber.ReplayOption{nil, {subscriber.Durable("billing")}} {
		t.Run(fmt.Sprint("durable: ", len(opts) > 0), func(t *testing.T) {
			t.Parallel()
			name, subject := fmt.Sprint("S", i), fmt.Sprint("orders", i)
			b.add(t, name, nil, subject)
			s := replaying(t, connectReplay(t, b.url, subscriber.Config{}), subject, opts...)
			b.store(t, subject, 0, 20)
			n := 0
			for m, err := range s.Messages(within(t)) {
				if err != nil {
					t.Fatal(err)
				}
				if string(m.Data) != strconv.Itoa(n) {
					t.Fatalf("got %s as %d, want %d", m.Data, m.Sequence, n)
				}
				switch n++; n {
				case 10:
					consumers := b.api(t, "CONSUMER.NAMES."+name, nil)["consumers"].([]any)
					b.api(t, fmt.Sprintf("CONSUMER.DELETE.%s.%v", name, consumers[0]), nil)
				case 20:
					b.api(t, "STREAM.DELETE."+name, nil)
					b.add(t, name, nil, subject)
					b.store(t, subject, 20, 30)
				case 30:
					return
				}
			}
			t.Fatalf("the loop ended before %d", n)
		})
	}
}

// hooked is a connection that calls before with the data of each write.
type hooked struct {
	net.Conn
	before func(data []byte)
}

func (c hooked) Write(data []byte) (int, error) {
	c.before(data)
	return c.Conn.Write(data)
}

// The stream is deleted and created again after the subscriber has read its state, and before the consumer is created.
// The subscription gets all messages of the new stream.
func TestReplayOfAReplacedStream(t *testing.T) { keepers(t, replayOfAReplacedStream) }

func replayOfAReplacedStream(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.keepDirectory(t)
	for i, opts := range [][]subscriber.ReplayOption{nil, {subscriber.Durable("billing")}} {
		name, subject := fmt.Sprint("S", i), fmt.Sprint("orders", i)
		b.add(t, name, nil, subject)
		b.store(t, subject, 0, 20)
		creating, replaced := make(chan struct{}), make(chan struct{})
		hold := sync.OnceFunc(func() {
			close(creating)
			select {
			case <-replaced:
			case <-t.Context().Done():
			}
		})
		way := newDoor()
		way.shut()
		sub := connect(t, b.url, subscriber.Config{NoWait: true, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := way.dial(ctx, network, address)
			return hooked{nc, func(data []byte) {
				if strings.Contains(string(data), "CONSUMER.CREATE") {
					hold()
				}
			}}, err
		}})
		s := replaying(t, sub, subject, opts...)
		way.let()
		testenv.Await(t, "the request for a consumer", creating)
		b.api(t, "STREAM.DELETE."+name, nil)
		b.add(t, name, nil, subject)
		b.store(t, subject, 20, 25)
		close(replaced)
		expect(t, s, 20, 25)
	}
}

// A subscription to a wildcard subject gets the messages of all matching subjects, in the order of the stream, and no
// others.
func TestReplayOfSeveralSubjects(t *testing.T) { keepers(t, replayOfSeveralSubjects) }

func replayOfSeveralSubjects(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.add(t, "SHOP", nil, "orders.>", "bills.*")
	sub := connectReplay(t, b.url, subscriber.Config{})
	orders, all := replaying(t, sub, "orders.*.new"), replaying(t, sub, "orders.>")
	for n := range 30 {
		b.store(t, []string{"orders.eu.new", "bills.eu", "orders.us.new", "orders.eu.old"}[n%4], n, n+1)
	}
	for s, want := range map[*subscriber.Subscription]func(int) bool{
		orders: func(n int) bool { return n%4 == 0 || n%4 == 2 },
		all:    func(n int) bool { return n%4 != 1 },
	} {
		for n := range 30 {
			if !want(n) {
				continue
			}
			if m := take(t, s, 1)[0]; string(m.Data) != strconv.Itoa(n) || m.Sequence != uint64(n+1) {
				t.Fatalf("%s: got %s as %d, want %d", s.Subject(), m.Data, m.Sequence, n)
			}
		}
	}
}

// A program that is started again continues after the last message that it had handled.
func TestReplayDurable(t *testing.T) {
	testenv.NeedAll(t)
	keepers(t, replayDurable)
}

func replayDurable(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.add(t, "ORDERS", nil, "orders.>")
	n := 0
	for round := range 4 {
		sub := connectReplay(t, b.url, subscriber.Config{})
		s := replaying(t, sub, "orders.>", subscriber.Durable("billing"))
		b.store(t, "orders.new", 20*round, 20*(round+1))
		ctx, cancel := context.WithCancel(within(t))
		for m, err := range s.Messages(ctx) {
			if err != nil {
				break
			}
			if string(m.Data) != strconv.Itoa(n) {
				t.Fatalf("round %d: got %s, want %d", round, m.Data, n)
			}
			if n++; n%15 == 0 {
				cancel() // the loop ends when it asks for the next
			}
		}
		cancel()
		if err := sub.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}
	if n != 60 {
		t.Errorf("%d messages were handled, want 60", n)
	}
}

// If a loop ends early, the next loop begins with the message at which it ended.
func TestReplayRedelivers(t *testing.T) { keepers(t, replayRedelivers) }

func replayRedelivers(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.add(t, "JOBS", map[string]any{"retention": "workqueue"}, "jobs")
	b.store(t, "jobs", 0, 3)
	for range 2 {
		sub := connectReplay(t, b.url, subscriber.Config{})
		s := replaying(t, sub, "jobs", subscriber.Durable("worker"))
		if got := take(t, s, 1); string(got[0].Data) != "0" {
			t.Errorf("got %s, want 0 again", got[0].Data)
		}
		if s.Channel() != nil {
			t.Error("a durable subscription has a channel")
		}
		if err := sub.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}
}

// If the account may not use the JetStream API, or not receive its responses, the error names the missing permission.
func TestReplayNeedsPermissions(t *testing.T) {
	t.Parallel()
	allow := func(publish, subscribe string) *server.Permissions {
		return &server.Permissions{Publish: &server.SubjectPermission{Allow: []string{publish}}, Subscribe: &server.SubjectPermission{Allow: []string{subscribe}}}
	}
	b := natsserver.Start(t, server.Options{JetStream: true, StoreDir: t.TempDir(), Users: []*server.User{
		{Username: "mute", Password: "x", Permissions: allow("orders.>", ">")},
		{Username: "deaf", Password: "x", Permissions: allow(">", "orders.>")},
		{Username: "half", Password: "x", Permissions: &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{"$JS.API.CONSUMER.MSG.NEXT.>"}}}},
		{Username: "boss", Password: "x"},
	}})
	at := func(user string) string { return fmt.Sprintf("nats://%s:x@127.0.0.1:%d", user, portOf(b)) }
	boss := &streaming{pub: connectPublisher(t, at("boss"), publisher.Config{})}
	boss.add(t, "ORDERS", nil, "orders.>")
	for user, words := range map[string]string{"mute": "$JS.API.STREAM.NAMES", "deaf": "InboxPrefix"} {
		_, err := connectReplay(t, at(user), subscriber.Config{}).Subscribe("orders.>", subscriber.Replay())
		if _, ok := errors.AsType[*subscriber.PermissionError](err); !ok || !strings.Contains(err.Error(), words) {
			t.Errorf("%s: %v, want %q", user, err, words)
		}
	}
	// If the server refuses a later request, the loop gets the error.
	s := replaying(t, connectReplay(t, at("half"), subscriber.Config{}), "orders.>")
	for _, err := range s.Messages(within(t)) {
		if _, ok := errors.AsType[*subscriber.PermissionError](err); !ok || !strings.Contains(err.Error(), "MSG.NEXT") {
			t.Errorf("the loop got %v", err)
		}
		break
	}
}

// A slow loop requests no more messages than its queue can hold, misses none, and does not delay other subscriptions.
// That is also true if a message is larger than the queue.
func TestReplayWaitsForSlowLoops(t *testing.T) {
	testenv.NeedAll(t)
	keepers(t, replayWaitsForSlowLoops)
}

func replayWaitsForSlowLoops(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.add(t, "ORDERS", nil, "orders.>")
	b.add(t, "BILLS", nil, "bills")
	sub := connectReplay(t, b.url, subscriber.Config{})
	slow, err := sub.Subscribe("orders.>", subscriber.Replay(), subscriber.MaxPending(10, 10_000))
	if err != nil {
		t.Fatal(err)
	}
	bills := replaying(t, sub, "bills")
	plain, err := sub.Subscribe("orders.*")
	if err != nil {
		t.Fatal(err)
	}
	if err := sub.Flush(within(t)); err != nil {
		t.Fatal(err)
	}
	const all = 200
	for n := range all {
		data := make([]byte, 100)
		if n%50 == 7 {
			data = make([]byte, 50_000)
		}
		copy(data, fmt.Sprintf("%d ", n))
		if _, err := b.pub.Store(within(t), "orders.new", data); err != nil {
			t.Fatal(err)
		}
	}
	b.store(t, "bills", 0, 10)
	expect(t, bills, 0, 10)
	if got := take(t, plain, all); len(got) != all {
		t.Errorf("the plain one got %d", len(got))
	}
	n := 0
	for m, err := range slow.Messages(within(t)) {
		if err != nil {
			t.Fatal(err)
		}
		if waiting := slow.Pending(); waiting > 20 {
			t.Fatalf("%d messages wait", waiting)
		}
		if !strings.HasPrefix(string(m.Data), fmt.Sprintf("%d ", n)) {
			t.Fatalf("got %.5q, want %d", m.Data, n)
		}
		if n++; n == all {
			break
		}
	}
	if err := sub.Drain(within(t)); err != nil {
		t.Errorf("drain: %v", err)
	}
}

// A stream with limits drops messages before a slow loop has received them. They are counted. A reader of one subject
// gets an exact count only if its queue was full.
func TestReplayCountsDroppedMessages(t *testing.T) {
	testenv.NeedAll(t)
	keepers(t, replayCountsDroppedMessages)
}

func replayCountsDroppedMessages(t *testing.T, keep keeper) {
	for _, c := range []struct {
		subject string
		opts    []subscriber.ReplayOption
	}{{"orders.>", nil}, {"orders.new", nil}, {"orders.>", []subscriber.ReplayOption{subscriber.Durable("billing")}}, {"orders.new", []subscriber.ReplayOption{subscriber.Durable("billing")}}} {
		t.Run(fmt.Sprint(c.subject, ", durable: ", len(c.opts) > 0), func(t *testing.T) {
			t.Parallel()
			b := startStreaming(t, keep)
			const all, queueSize = 200, 4
			b.add(t, "ORDERS", map[string]any{"max_msgs": 20}, "orders.>")
			b.store(t, "orders.new", 0, 10) // Durable fills its queue only if it sees a backlog
			ev := new(eventlog.Log)
			sub := connectReplay(t, b.url, subscriber.Config{OnEvent: ev.Add})
			s, err := sub.Subscribe(c.subject, subscriber.Replay(append(c.opts, subscriber.FromBeginning())...), subscriber.MaxPending(queueSize, 0))
			if err != nil {
				t.Fatal(err)
			}
			before := 0.0
			testenv.Eventually(t, "the condition", func() bool {
				if err := sub.Flush(within(t)); err != nil {
					t.Fatal(err)
				}
				consumer := b.api(t, "CONSUMER.LIST.ORDERS", nil)["consumers"].([]any)[0].(map[string]any)
				delivered := consumer["delivered"].(map[string]any)["consumer_seq"].(float64)
				last := before
				before = delivered
				return last >= queueSize && last == delivered && consumer["num_waiting"].(float64) == 0 && consumer["num_pending"].(float64) > 0 // its queue is full, and it sends no more requests
			})
			b.store(t, "orders.new", 10, all)
			got := int64(0)
			for m, err := range s.Messages(within(t)) {
				if err != nil {
					t.Fatal(err)
				}
				if got++; m.Sequence == all {
					break
				}
			}
			for got < all {
				got += ev.Next(t, subscriber.EventCaughtUp).Dropped.Messages
			}
			if got != all {
				t.Errorf("%d were received or counted, want %d", got, all)
			}
		})
	}
}

// A subscription was made without a connection, and then finds no stream. If a stream is created later, it has only
// later messages, and the subscription gets all of them.
func TestReplayWaitsForAStream(t *testing.T) {
	testenv.NeedAll(t)
	keepers(t, replayWaitsForAStream)
}

func replayWaitsForAStream(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	way := newDoor()
	way.shut()
	sub := connectReplay(t, b.url, subscriber.Config{Dial: way.dial, NoWait: true})
	plain, durable := replaying(t, sub, "orders.>"), replaying(t, sub, "bills.>", subscriber.Durable("billing"))
	way.let()
	for _, s := range []*subscriber.Subscription{plain, durable} {
		next := 0
		for m, err := range s.Messages(within(t)) {
			if next == 0 && errors.Is(err, subscriber.ErrNoStream) {
				name, _, _ := strings.Cut(s.Subject(), ".")
				b.add(t, name, nil, s.Subject())
				b.store(t, name+".new", 0, 20)
				continue
			}
			if err != nil || string(m.Data) != strconv.Itoa(next) {
				t.Fatalf("%s: got %+v, %v, want %d", s.Subject(), m, err, next)
			}
			if next++; next == 20 {
				break
			}
		}
	}
}

// A message was published again, after the time in which the stream detects duplicates. It is handled once, and does
// not delay later messages.
func TestReplayDropsRepeats(t *testing.T) { keepers(t, replayDropsRepeats) }

func replayDropsRepeats(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.add(t, "ORDERS", map[string]any{"duplicate_window": 100 * time.Millisecond}, "orders.>")
	sub := connectReplay(t, b.url, subscriber.Config{})
	s, err := sub.Subscribe("orders.>", subscriber.Replay(subscriber.Durable("billing")), subscriber.DropRepeats(100, time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	for n, id := range []string{"0", "0", "1"} {
		testenv.Eventually(t, "the condition", func() bool {
			m := &publisher.Msg{Subject: "orders.new", Data: []byte(id), Header: publisher.Header{"Nats-Msg-Id": {id}}}
			stored, err := b.pub.StoreMsg(within(t), m)
			if err != nil {
				t.Fatal(err)
			}
			return stored.Sequence > uint64(n)
		})
	}
	expect(t, s, 0, 2)
}

// A program that is connected to a leaf node reads a stream of the hub.
func TestReplayInADomain(t *testing.T) {
	t.Parallel()
	port := testenv.Port(t)
	hub := natsserver.Start(t, server.Options{ServerName: "hub", JetStream: true, StoreDir: t.TempDir(), JetStreamDomain: "hub", LeafNode: server.LeafNodeOpts{Host: "127.0.0.1", Port: port}})
	at := &url.URL{Scheme: "nats-leaf", Host: fmt.Sprint("127.0.0.1:", port)}
	leaf := natsserver.Start(t, server.Options{ServerName: "leaf", LeafNode: server.LeafNodeOpts{Remotes: []*server.RemoteLeafOpts{{URLs: []*url.URL{at}}}}})
	atLeaf := connectPublisher(t, urlOf(leaf), publisher.Config{})
	testenv.Eventually(t, "the condition", func() bool { // the leaf knows whom to ask
		_, err := atLeaf.Request(within(t), "$JS.hub.API.INFO", nil)
		return err == nil
	})
	b := &streaming{pub: connectPublisher(t, urlOf(hub), publisher.Config{})}
	b.add(t, "ORDERS", nil, "orders.>")
	sub := connectReplay(t, urlOf(leaf), subscriber.Config{})
	plain := replaying(t, sub, "orders.>", subscriber.InDomain("hub"))
	durable := replaying(t, sub, "orders.>", subscriber.InDomain("hub"), subscriber.Durable("billing"))
	b.store(t, "orders.new", 0, 20)
	expect(t, plain, 0, 20)
	expect(t, durable, 0, 20)
	if _, err := sub.Subscribe("orders.>", subscriber.Replay(subscriber.InDomain("elsewhere"))); err == nil || !strings.Contains(err.Error(), "no JetStream") {
		t.Errorf("in a domain that is not there: %v", err)
	}
}

// The only reader of a durable consumer prefetches messages. The connection is lost, and other readers come and go. Each
// message is handled once, in order, one at a time.
func TestReplayPrefetches(t *testing.T) {
	testenv.NeedAll(t)
	keepers(t, replayPrefetches)
}

func replayPrefetches(t *testing.T, keep keeper) {
	b := startStreaming(t, keep)
	b.add(t, "ORDERS", nil, "orders.>")
	way := newDoor()
	join := func() (*subscriber.Subscriber, *subscriber.Subscription) {
		sub := connectReplay(t, b.url, subscriber.Config{Dial: way.dial})
		return sub, replaying(t, sub, "orders.>", subscriber.Durable("billing"))
	}
	ahead := func() {
		testenv.Eventually(t, "the condition", func() bool { return b.api(t, "CONSUMER.INFO.ORDERS.billing", nil)["num_ack_pending"].(float64) > 1 })
	}
	var busy sync.Mutex
	next := 0
	handle := func(m *subscriber.Msg, err error) (n int) {
		if err != nil || !busy.TryLock() {
			t.Errorf("got %+v, %v; are two messages handled at the same time?", m, err)
			return -1
		}
		defer busy.Unlock()
		if n = next; string(m.Data) != strconv.Itoa(n) {
			t.Errorf("got %s as %d, want %d", m.Data, m.Sequence, n)
		}
		next++
		return n
	}

	const all = 600
	first, orders := join()
	for n := range all - 1 {
		if err := b.pub.Publish(within(t), "orders.new", []byte(strconv.Itoa(n))); err != nil {
			t.Fatal(err)
		}
	}
	b.store(t, "orders.new", all-1, all)
	var others sync.WaitGroup
	for m, err := range orders.Messages(within(t)) {
		switch n := handle(m, err); n {
		case -1:
			return
		case 10:
			ahead()
			way.shut()
			b.restart(t)
			way.let()
		case 300:
			ahead()
			_, orders := join()
			others.Go(func() {
				for m, err := range orders.Messages(within(t)) {
					if n := handle(m, err); n < 0 || n == all-1 {
						return
					}
				}
			})
		}
		if next > 500 {
			if err := orders.Unsubscribe(); err != nil {
				t.Errorf("unsubscribe: %v", err)
			}
		}
	}
	if err := first.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	others.Wait()
	if next != all {
		t.Errorf("%d were handled, want %d", next, all)
	}
}

// The leaders of a stream and its consumer change, and the servers of the cluster stop one after another. No message is
// missed.
func TestReplayInACluster(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	const members = 3
	options := make([]server.Options, members)
	for i := range options {
		options[i] = server.Options{ServerName: fmt.Sprint("n", i), JetStream: true, StoreDir: t.TempDir(), Port: testenv.Port(t)}
	}
	running := natsserver.StartCluster(t, options...)
	urls := fmt.Sprintf("%s,%s,%s", urlOf(running[0]), urlOf(running[1]), urlOf(running[2]))
	b := &streaming{pub: connectPublisher(t, urls, publisher.Config{})}
	create := []byte(`{"name":"ORDERS","subjects":["orders.>"],"num_replicas":3,"storage":"file"}`)
	testenv.Eventually(t, "a leader that creates the stream", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		reply, err := b.pub.Request(ctx, "$JS.API.STREAM.CREATE.ORDERS", create)
		return err == nil && !strings.Contains(string(reply.Data), `"error"`)
	})
	sub := connectReplay(t, urls, subscriber.Config{})
	s := replaying(t, sub, "orders.>")
	kept := replaying(t, sub, "orders.>", subscriber.Durable("billing"))
	n := 0
	for round := range testenv.Pick(0, members, 20*members) {
		stopped := round % members
		for range 20 {
			if _, err := b.pub.Store(within(t), "orders.new", []byte(strconv.Itoa(n))); err != nil {
				t.Fatal(err)
			}
			n++
		}
		for _, of := range []string{"STREAM.LEADER.STEPDOWN.ORDERS", "CONSUMER.LEADER.STEPDOWN.ORDERS.billing"} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			_, _ = b.pub.Request(ctx, "$JS.API."+of, nil) // without a leader, there may be no answer
			cancel()
		}
		natsserver.Stop(running[stopped])
		for range 20 {
			if _, err := b.pub.Store(within(t), "orders.new", []byte(strconv.Itoa(n))); err != nil {
				t.Fatal(err)
			}
			n++
		}
		expect(t, s, n-40, n)
		running[stopped] = natsserver.Start(t, options[stopped])
	}
	expect(t, kept, 0, n)
}
