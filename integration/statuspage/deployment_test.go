//go:build slow

package statuspage_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"vigil/internal/doctor"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/subscriber"
)

// overviewAfter returns the page's data from a snapshot that was begun after the time since.
func (s *system) overviewAfter(since time.Time, search string) (o doctor.Overview) {
	s.t.Helper()
	testenv.Eventually(s.t, "a new snapshot", func() bool {
		answer := testenv.MustGet[*http.Response](s.t)(http.Get(s.page + "/status.json?q=" + url.QueryEscape(search)))
		defer answer.Body.Close()
		o = doctor.Overview{}
		testenv.Must(s.t, json.NewDecoder(answer.Body).Decode(&o))
		return o.Error == "" && o.Time.After(since)
	})
	return o
}

func withBothServers(t *testing.T, run func(*system)) {
	t.Parallel()
	for _, kind := range []serverKind{vigilBroker, natsServer} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			s := &system{t: t, kind: kind}
			s.start(settings{})
			run(s)
		})
	}
}

func TestSearchFindsEachSubject(t *testing.T) {
	withBothServers(t, func(s *system) {
		var subjects []string
		for i := range 60 {
			subjects = append(subjects, fmt.Sprintf("region%02d", i))
		}
		s.connect("billing", subjects...)
		subscribed := time.Now()
		for _, subject := range subjects {
			if o := s.overviewAfter(subscribed, subject); len(o.Clients) != 1 || o.Clients[0].Subjects[0].Subject != subject {
				s.t.Errorf("%s: %+v", subject, o.Clients)
			}
		}
	})
}

// sockets are those of one copy of a program.
type sockets struct {
	mu        sync.Mutex
	open      []*net.TCPConn
	hasExited bool
}

func (p *sockets) Dial(network, address string) (net.Conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasExited {
		return nil, net.ErrClosed
	}
	conn, err := net.Dial(network, address)
	if err == nil {
		p.open = append(p.open, conn.(*net.TCPConn))
	}
	return conn, err
}

// exit resets the connections, as the kernel does if a process exits with unread data.
func (p *sockets) exit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hasExited = true
	for _, conn := range p.open {
		_, _ = conn.SetLinger(0), conn.Close() // an error means that it is closed
	}
}

// deploy starts one copy of each kind of reader. It returns the ways to end them all.
func (s *system) deploy(version int) map[string]func() {
	t, process := s.t, new(sockets)
	var closes, drains []func()
	connect := func(name string) *nats.Conn {
		nc := testenv.MustGet[*nats.Conn](t)(natsclient.Connect(s.url, nats.Name(name), nats.SetCustomDialer(process), nats.NoReconnect()))
		closes = append(closes, nc.Close)
		drains = append(drains, func() {
			testenv.Must(t, nc.Drain())
			testenv.Eventually(t, "the end of Drain", nc.IsClosed)
		})
		return nc
	}
	for name, queue := range map[string]string{"plain": "", fmt.Sprint("pod-", version): "billing"} {
		nc := connect(name)
		testenv.MustGet[*nats.Subscription](t)(nc.QueueSubscribe("prices", queue, func(*nats.Msg) {}))
		testenv.Must(t, nc.FlushTimeout(testenv.Patience))
	}
	jetStream := func(name string) natsjs.JetStream {
		return testenv.MustGet[natsjs.JetStream](t)(natsjs.New(connect(name), natsjs.WithDefaultTimeout(testenv.Patience)))
	}
	bucket := testenv.MustGet[natsjs.KeyValue](t)(jetStream("watch").CreateKeyValue(t.Context(), natsjs.KeyValueConfig{Bucket: "config", Storage: natsjs.MemoryStorage}))
	testenv.MustGet[natsjs.KeyWatcher](t)(bucket.WatchAll(t.Context()))
	ordered := testenv.MustGet[natsjs.Consumer](t)(jetStream("ordered").OrderedConsumer(t.Context(), "orders", natsjs.OrderedConsumerConfig{}))
	t.Cleanup(testenv.MustGet[natsjs.ConsumeContext](t)(ordered.Consume(func(natsjs.Msg) {})).Stop)
	for name, option := range map[string]subscriber.ReplayOption{"durable": subscriber.Durable("durable"), "workers": subscriber.Workers("workers")} {
		dial := func(_ context.Context, network, address string) (net.Conn, error) {
			return process.Dial(network, address)
		}
		sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), s.url, subscriber.Config{Name: name, Dial: dial, AttemptTimeout: testenv.Patience}))
		_, err := sub.SubscribeFunc("orders", func(*subscriber.Msg) {}, subscriber.Replay(option))
		testenv.Must(t, err)
		testenv.Must(t, sub.Flush(t.Context()))
		closes = append(closes, func() { _ = sub.Close() }) // after an exit, it has no connection
		drains = append(drains, func() { testenv.Must(t, sub.Drain(t.Context())) })
	}
	all := func(steps ...func()) func() {
		return func() {
			for _, step := range steps {
				step()
			}
		}
	}
	t.Cleanup(all(closes...))
	return map[string]func(){"Close": all(closes...), "Drain": all(drains...), "exit": all(process.exit, all(closes...))}
}

func TestRollingDeploymentStaysGreen(t *testing.T) {
	t.Parallel()
	for _, ending := range []string{"Close", "Drain", "exit"} {
		t.Run(ending, func(t *testing.T) {
			withBothServers(t, func(s *system) {
				shop := s.streams()
				shop.add(natsjs.StreamConfig{Name: "orders"}, 1)
				expectGreen := func(when string) {
					testenv.MustGet[*natsjs.PubAck](s.t)(shop.js.Publish(s.t.Context(), "orders", nil))
					testenv.MustGet[*natsjs.PubAck](s.t)(shop.js.Publish(s.t.Context(), "$KV.config.key", nil))
					testenv.Must(s.t, shop.js.Conn().Publish("prices", nil))
					// A reader starts in the background. Until its first request, the page rightly reports the backlog.
					for _, name := range []string{"durable", "workers"} {
						testenv.Eventually(s.t, "the deliveries to "+name, func() bool {
							c, err := shop.js.Consumer(s.t.Context(), "orders", name)
							return err == nil && c.CachedInfo().NumPending+uint64(c.CachedInfo().NumAckPending) == 0
						})
					}
					// A page compares two snapshots. Programs that start within a second are not an old and a new copy.
					for _, since := range []time.Time{time.Now(), time.Now().Add(time.Second)} {
						if o := s.overviewAfter(since, ""); o.Status != doctor.Note {
							s.t.Fatalf("%s: %+v", when, o.Findings)
						}
					}
				}
				first := s.deploy(1)
				expectGreen("before the deployment")
				second := s.deploy(2)
				expectGreen("with both copies")
				first[ending]()
				expectGreen("the new copies started first")
				second[ending]()
				s.deploy(3)
				expectGreen("the old copies ended first")
			})
		})
	}
}

// The second copy has the same filters, and has started later, like a successor.
func TestOrderedReaderThatHangsIsNamed(t *testing.T) {
	withBothServers(t, func(s *system) {
		shop := s.streams()
		shop.add(natsjs.StreamConfig{Name: "orders"}, 10)
		read := func(handle natsjs.MessageHandler) string {
			consumer := testenv.MustGet[natsjs.Consumer](s.t)(s.streams().js.OrderedConsumer(s.t.Context(), "orders", natsjs.OrderedConsumerConfig{}))
			s.t.Cleanup(testenv.MustGet[natsjs.ConsumeContext](s.t)(consumer.Consume(handle, natsjs.PullMaxMessages(2))).Stop)
			return consumer.CachedInfo().Name
		}
		hung := read(func(natsjs.Msg) { <-s.t.Context().Done() })
		read(func(natsjs.Msg) {})
		testenv.Eventually(s.t, "a warning about "+hung, func() bool {
			o := s.overviewAfter(time.Now(), "")
			return o.Status == doctor.Warning && len(o.Findings) == 1 && strings.Contains(o.Findings[0].Text, hung)
		})
	})
}

func TestShortConnectionsAfterALoss(t *testing.T) {
	t.Parallel()
	for _, kind := range []serverKind{vigilBroker, natsServer} {
		s := &system{t: t, kind: kind}
		s.start(settings{pingInterval: time.Second, pingMax: 2})
		s.connectFrozen("billing", "orders.new")
		testenv.Eventually(t, "the alarm", func() bool { return s.overviewAfter(time.Now(), "").Status == doctor.Critical })
		for range 10_500 {
			testenv.MustGet[*nats.Conn](t)(natsclient.Connect(s.url)).Close()
		}
		if o := s.overviewAfter(time.Now(), ""); o.Status != doctor.Critical && !strings.Contains(fmt.Sprint(o.Unseen), "is cut after 10,000") {
			t.Errorf("%s: %s; not seen: %v", kind, o.Summary, o.Unseen)
		}
	}
}

func TestDoctorShowsVigilsVersion(t *testing.T) {
	t.Parallel()
	s := &system{t: t, kind: vigilBroker}
	s.start(settings{})
	s.startDoctor("--monitor", s.page)
	if servers := s.overviewAfter(time.Now(), "").Servers; len(servers) != 1 || servers[0].VigilVersion == "" {
		t.Errorf("the servers are %+v", servers)
	}
}
