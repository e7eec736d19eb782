package subscriber_test

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

// numberReader records the numbers that streaming.store has published. Its door keeps it away.
type numberReader struct {
	*door
	sub    *subscriber.Subscriber
	events eventlog.Log

	mu  sync.Mutex
	got []int
}

func readNumbers(t *testing.T, url, subject string, opts ...subscriber.ReplayOption) *numberReader {
	t.Helper()
	r := connectNumberReader(t, url, subscriber.Config{})
	testenv.Must(t, r.subscribe(subject, opts...))
	return r
}

// connectNumberReader sets OnEvent. With a Dial in cfg, the door has no effect.
func connectNumberReader(t *testing.T, url string, cfg subscriber.Config) *numberReader {
	t.Helper()
	r := &numberReader{door: newDoor()}
	cfg.OnEvent = r.events.Add
	if cfg.Dial == nil {
		cfg.Dial = r.dial
	}
	r.sub = connect(t, url, cfg)
	return r
}

func (r *numberReader) subscribe(subject string, opts ...subscriber.ReplayOption) error {
	_, err := r.sub.SubscribeFunc(subject, func(m *subscriber.Msg) {
		n, _ := strconv.Atoi(string(m.Data))
		r.mu.Lock()
		defer r.mu.Unlock()
		r.got = append(r.got, n)
	}, subscriber.Replay(opts...))
	return err
}

func (r *numberReader) numbers() []int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.got)
}

// await waits for the last number of a range, and then wants the whole range, in order.
func (r *numberReader) await(t *testing.T, from, to int) {
	t.Helper()
	var got, want []int
	testenv.Eventually(t, fmt.Sprint("message ", to-1), func() bool {
		got = slices.DeleteFunc(r.numbers(), func(n int) bool { return n < from })
		return slices.Contains(got, to-1)
	})
	for n := from; n < to; n++ {
		want = append(want, n)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// wantNoProof checks the reports up to the end of the backlog.
func (r *numberReader) wantNoProof(t *testing.T) {
	t.Helper()
	for {
		e := r.events.Next(t, subscriber.EventCaughtUp)
		if e.NoneMissed {
			t.Errorf("after a lost end: %v", e)
		}
		if e.Late > 0 {
			return
		}
	}
}

var orderedReaders = map[string][]subscriber.ReplayOption{
	"Replay":  nil,
	"Durable": {subscriber.Durable("d"), subscriber.FromNow()},
}

// The server starts again with an older copy of its files, which lacks the consumer. The publishers are back
// before the reader. With a filter, another subject gets the sequence of its last message.
func TestPowerLossOfNATSServer(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	narrow := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{"$JS.API.STREAM.MSG.>"}}}
	keep := func(t testing.TB, dir string, port int) (string, func()) {
		s := natsserver.Start(t, server.Options{Port: port, JetStream: true, StoreDir: dir, NoAuthUser: "owner",
			Users: []*server.User{{Username: "owner", Password: "x"}, {Username: "narrow", Password: "x", Permissions: narrow}}})
		return urlOf(s), func() { natsserver.Stop(s) }
	}
	for name, opts := range orderedReaders {
		for _, user := range []string{"owner", "narrow"} {
			for _, subject := range []string{"s.a", "s.*"} {
				t.Run(name+","+user+","+subject, func(t *testing.T) {
					t.Parallel()
					b := startStreaming(t, keep)
					b.add(t, "S", nil, "s.*")
					b.store(t, "s.a", 0, 3)
					synced := t.TempDir()
					b.stop()
					testenv.Must(t, os.CopyFS(synced, os.DirFS(b.dir)))
					b.restart(t)
					address := testenv.MustGet[*url.URL](t)(url.Parse(b.url))
					address.User = url.UserPassword(user, "x")
					r := readNumbers(t, address.String(), subject, opts...)
					b.store(t, "s.a", 10, 15)
					r.await(t, 10, 15)

					r.shut()
					b.dir = synced
					b.restart(t)
					b.store(t, "s.a", 100, 104)
					b.store(t, "s.b", -2, 0)
					b.store(t, "s.a", 104, 106)
					r.let()
					r.await(t, 100, 106)
					r.wantNoProof(t)
				})
			}
		}
	}
}

// All three servers lose power. The stream's files and its consumer's go back together.
func TestPowerLossOfACluster(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	servers, options := natsserver.StartStreamCluster(t)
	b := &streaming{url: urlOf(servers[0])}
	b.pub = connectPublisher(t, b.url, publisher.Config{})
	restartAll := func(meanwhile func(*server.Options)) {
		b.pub.Close()
		for i, s := range servers {
			natsserver.Stop(s)
			meanwhile(&options[i])
		}
		for i := range servers {
			servers[i] = natsserver.Start(t, options[i])
		}
		natsserver.AwaitLeader(t, servers)
		testenv.Eventually(t, "the stream's leader", func() bool {
			return slices.ContainsFunc(servers, func(s *server.Server) bool { return s.JetStreamIsStreamLeader("$G", "S") })
		})
		b.pub = connectPublisher(t, b.url, publisher.Config{})
	}
	store := func(from, to int) {
		for n := from; n < to; n++ {
			testenv.MustGet[publisher.Stored](t)(b.pub.Store(within(t), "a", []byte(strconv.Itoa(n))))
		}
	}
	testenv.MustGet[publisher.StreamConfig](t)(b.pub.EnsureStream(within(t), publisher.StreamConfig{Name: "S", Subjects: []string{"a"}, Replicas: 3}))
	store(0, 3)
	readers := []*numberReader{readNumbers(t, b.url, "a", subscriber.Durable("old"))}
	readers[0].await(t, 0, 3)
	synced := make(map[string]string)
	restartAll(func(o *server.Options) {
		synced[o.ServerName] = t.TempDir()
		testenv.Must(t, os.CopyFS(synced[o.ServerName], os.DirFS(o.StoreDir)))
	})
	for _, opts := range orderedReaders {
		readers = append(readers, readNumbers(t, b.url, "a", opts...))
	}
	store(10, 15)
	for _, r := range readers {
		r.await(t, 10, 15)
		r.shut()
	}

	restartAll(func(o *server.Options) { o.StoreDir = synced[o.ServerName] })
	store(100, 108)
	for _, r := range readers {
		r.let()
		r.await(t, 100, 108)
		r.events.NextThat(t, "the report of the lost end", func(e subscriber.Event) bool {
			return e.Kind == subscriber.EventCaughtUp && e.Err != nil
		})
	}
}

// The newest message that a worker knows is seldom the stream's last one. A request for it would download it again.
func TestElectionCostsNoMessageRequest(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	servers, _ := natsserver.StartStreamCluster(t)
	pub := connectPublisher(t, urlOf(servers[0]), publisher.Config{})
	testenv.MustGet[publisher.StreamConfig](t)(pub.EnsureStream(within(t), publisher.StreamConfig{Name: "S", Subjects: []string{"s.*"}, Replicas: 3}))
	spy := connect(t, urlOf(servers[0]), subscriber.Config{})
	requests := testenv.MustGet[*subscriber.Subscription](t)(spy.Subscribe("$JS.API.STREAM.MSG.GET.S"))
	testenv.Must(t, spy.Flush(within(t)))
	r := readNumbers(t, urlOf(servers[0]), "s.a", subscriber.Workers("w"))
	store := func(subject, number string) {
		testenv.MustGet[publisher.Stored](t)(pub.Store(within(t), subject, []byte(number)))
	}
	store("s.a", "0")
	store("s.b", "-1")
	testenv.Eventually(t, "the first job", func() bool { return slices.Contains(r.numbers(), 0) })

	leader := func() int {
		return slices.IndexFunc(servers, func(s *server.Server) bool { return s.JetStreamIsConsumerLeader("$G", "S", "w") })
	}
	before := leader()
	testenv.MustGet[*publisher.Msg](t)(pub.Request(within(t), "$JS.API.CONSUMER.LEADER.STEPDOWN.S.w", nil))
	testenv.Eventually(t, "another leader", func() bool { now := leader(); return now >= 0 && now != before })
	store("s.a", "1")
	testenv.Eventually(t, "the next job", func() bool { return slices.Contains(r.numbers(), 1) })
	testenv.Must(t, spy.Flush(within(t)))
	if n := requests.Pending(); n > 0 {
		t.Errorf("the worker has requested %d messages", n)
	}
}

func TestRestoreOfTheBroker(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for name, opts := range orderedReaders {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startStreaming(t, keepInBroker)
			b.add(t, "S", nil, "a")
			b.store(t, "a", 0, 3)
			archive := b.backUp(t, connect(t, b.url, subscriber.Config{}), "S")
			r := readNumbers(t, b.url, "a", opts...)
			b.store(t, "a", 10, 15)
			r.await(t, 10, 15)

			r.shut()
			b.restart(t)
			b.restore(t, "S", archive)
			b.store(t, "a", 100, 108)
			r.let()
			r.await(t, 100, 108)
			r.wantNoProof(t)
		})
	}
}

// The first program that returns handles the new messages. The second one must not take the consumer back to them.
func TestSharedDurableRepeatsNothingAfterALostEnd(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	b := startStreaming(t, keepInBroker)
	b.add(t, "S", nil, "a")
	b.store(t, "a", 0, 3)
	archive := b.backUp(t, connect(t, b.url, subscriber.Config{}), "S")
	late := readNumbers(t, b.url, "a", orderedReaders["Durable"]...)
	b.store(t, "a", 10, 15)
	late.await(t, 10, 15)
	early := readNumbers(t, b.url, "a", orderedReaders["Durable"]...)

	late.shut()
	early.shut()
	b.restart(t)
	b.restore(t, "S", archive)
	b.store(t, "a", 100, 108)
	early.let()
	early.await(t, 100, 108)
	late.let()
	late.events.NextThat(t, "the report of the lost end", func(e subscriber.Event) bool {
		return e.Kind == subscriber.EventCaughtUp && e.Err != nil
	})
	b.store(t, "a", 108, 109)
	var got []int
	testenv.Eventually(t, "the last message", func() bool {
		got = slices.Concat(early.numbers(), late.numbers()[5:])
		return slices.Contains(got, 108)
	})
	if len(got) != 9 {
		t.Errorf("the programs got %v, want 100 to 108 once", got)
	}
}

// nats-server ends an imported request at a message without data and header.
func TestReplayPassesAnEmptyMessageThroughAnImport(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "nats.conf")
	testenv.Must(t, os.WriteFile(file, fmt.Appendf(nil, `jetstream {store_dir: %q}
		accounts {
			OWNER {jetstream: enabled, users: [{user: owner, password: x}], exports: [{service: "$JS.API.>", response_type: stream}]}
			READER {users: [{user: reader, password: x}], imports: [{service: {account: OWNER, subject: "$JS.API.>"}}]}
		}`, t.TempDir()), 0o600))
	s := natsserver.Start(t, *testenv.MustGet[*server.Options](t)(server.ProcessConfigFile(file)))
	at := func(user string) string { return fmt.Sprintf("nats://%s:x@127.0.0.1:%d", user, portOf(s)) }
	b := &streaming{pub: connectPublisher(t, at("owner"), publisher.Config{})}
	b.add(t, "S", nil, "a")
	b.fill(t, "a", 2, 1)
	b.fill(t, "a", 1, 0)
	b.fill(t, "a", 2, 1)
	sub := connectReplay(t, at("reader"), subscriber.Config{})
	takeInOrder(t, replaying(t, sub, "a", subscriber.FromBeginning()), 5, 2*testenv.Patience)
}

// Each consumer repeats the last message, and then loses the next one.
func TestStartsWithoutProgressAreReported(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.route = new(route)
		var events eventlog.Log
		sub := connectReplay(t, p.url, subscriber.Config{Dial: p.dial, OnEvent: events.Add})
		s := replaying(t, sub, "a")
		p.store(t, "a", 0, 1)
		expect(t, s, 0, 1)
		p.route.delayOne(0, never)
		for range 20 {
			p.route.delayOne(1, never)
		}
		began := time.Now()
		p.store(t, "a", 1, 2)
		e := events.Next(t, subscriber.EventStalled)
		if took := time.Since(began); took > 30*time.Second || !strings.Contains(e.Err.Error(), "again and again") {
			t.Errorf("after %v: %v", took, e)
		}
		if err := sub.Report().ReplayErr; !errors.Is(err, e.Err) {
			t.Errorf("the report has %v", err)
		}
		time.Sleep(2 * time.Minute)
		expect(t, s, 1, 2)
		if err := sub.Report().ReplayErr; err != nil {
			t.Errorf("after the repair, the report has %v", err)
		}
	})
}

// In a cluster, a stream in memory and its consumer return empty after a restart of their server.
func TestRestartOfAStreamInMemoryIsNoSkip(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	servers, options := natsserver.StartStreamCluster(t)
	admin := connectPublisher(t, urlOf(servers[0]), publisher.Config{})
	config := []byte(`{"name":"S","subjects":["a"],"storage":"memory"}`)
	testenv.MustGet[*publisher.Msg](t)(admin.Request(within(t), "$JS.API.STREAM.CREATE.S", config))
	admin.Close()
	host := slices.IndexFunc(servers, func(s *server.Server) bool { return s.JetStreamIsStreamLeader("$G", "S") })
	other := urlOf(servers[(host+1)%3])
	pub := connectPublisher(t, other, publisher.Config{})
	store := func(from, to int) {
		for n := from; n < to; n++ {
			testenv.MustGet[publisher.Stored](t)(pub.Store(within(t), "a", []byte(strconv.Itoa(n))))
		}
	}
	first := readNumbers(t, urlOf(servers[host]), "a", subscriber.Durable("d"))
	store(0, 3)
	first.await(t, 0, 3)

	first.shut()
	natsserver.Stop(servers[host])
	natsserver.Start(t, options[host])
	store(100, 108)
	successor := connect(t, other, subscriber.Config{})
	orders := testenv.MustGet[*subscriber.Subscription](t)(successor.Subscribe("a", subscriber.Replay(subscriber.Durable("d"))))
	handleAll(t, orders)
	testenv.Eventually(t, "the end of the backlog", func() bool { n, isKnown := orders.Backlog(); return n == 0 && isKnown })
	testenv.Must(t, successor.Drain(within(t)))
	store(108, 109)
	first.let()
	first.await(t, 108, 109)
	if got := first.numbers(); len(got) != 4 {
		t.Errorf("got %v, want none of the successor's messages", got)
	}
}
