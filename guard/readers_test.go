package guard_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/connection"
	"vigil/guard"
	"vigil/health"
	"vigil/internal/testenv"
)

const (
	// reportTime is the longest time from a fault to its report.
	reportTime = time.Minute
	// repairTime is the longest time from the program's repair to the end of the report.
	repairTime = 5 * time.Second
)

// readerScene has a guarded program and an operator at a broker with the stream ORDERS. It needs virtual time.
type readerScene struct {
	t            *testing.T
	broker       *brokertest.Broker
	nc           *nats.Conn // the program's
	events       *record
	js, operator jetstream.JetStream
	received     chan string
}

// connectOperator also creates the stream.
func connectOperator(t *testing.T, b *brokertest.Broker, options ...nats.Option) jetstream.JetStream {
	nc := testenv.MustGet[*nats.Conn](t)(natsConnect("nats://127.0.0.1:4222", append(options, nats.SetCustomDialer(inMemory{b}))...))
	t.Cleanup(nc.Close)
	js := testenv.MustGet[jetstream.JetStream](t)(jetstream.New(nc))
	testenv.MustGet[jetstream.Stream](t)(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Storage: jetstream.MemoryStorage}))
	return js
}

// startReaderScene applies the options only to the program. The operator has the login of cfg.
func startReaderScene(t *testing.T, cfg brokertest.Config, options ...nats.Option) *readerScene {
	t.Cleanup(func() { time.Sleep(time.Minute) }) // nothing waits for the goroutines of nats.go's readers
	cfg.JetStream = true
	b := brokertest.Start(t, cfg)
	var trust []nats.Option
	if cfg.TLS {
		roots := x509.NewCertPool()
		roots.AddCert(b.CA())
		trust = append(trust, nats.Secure(&tls.Config{RootCAs: roots}))
	}
	s := &readerScene{t: t, broker: b, received: make(chan string, 10)}
	s.operator = connectOperator(t, b, append(trust, nats.UserInfo(cfg.User, cfg.Password))...)
	options = append(append(options, trust...), nats.SetCustomDialer(inMemory{b}))
	s.nc, s.events = connect(t, "nats://127.0.0.1:4222", options...)
	s.js = testenv.MustGet[jetstream.JetStream](t)(jetstream.New(s.nc))
	return s
}

// addConsumer creates or updates the consumer billing, and returns the program's handle.
func (s *readerScene) addConsumer(cfg jetstream.ConsumerConfig) jetstream.Consumer {
	cfg.Name, cfg.DeliverPolicy = "billing", jetstream.DeliverNewPolicy
	testenv.MustGet[jetstream.Consumer](s.t)(s.operator.CreateOrUpdateConsumer(s.t.Context(), "ORDERS", cfg))
	return testenv.MustGet[jetstream.Consumer](s.t)(s.js.Consumer(s.t.Context(), "ORDERS", "billing"))
}

func (s *readerScene) consume(c jetstream.Consumer) jetstream.ConsumeContext {
	running := testenv.MustGet[jetstream.ConsumeContext](s.t)(c.Consume(func(m jetstream.Msg) {
		_ = m.Ack()
		s.received <- string(m.Data())
	}))
	s.t.Cleanup(running.Stop)
	time.Sleep(time.Second) // its first request arrives
	return running
}

func (s *readerScene) expectDelivery() {
	s.t.Helper()
	testenv.MustGet[*jetstream.PubAck](s.t)(s.operator.Publish(s.t.Context(), "ORDERS", []byte("3 apples")))
	testenv.Await(s.t, "the order", s.received)
}

// createBucket creates the bucket prices with these keys.
func (s *readerScene) createBucket(keys ...string) {
	cfg := jetstream.KeyValueConfig{Bucket: "prices", Storage: jetstream.MemoryStorage}
	kv := testenv.MustGet[jetstream.KeyValue](s.t)(s.operator.CreateKeyValue(s.t.Context(), cfg))
	for _, key := range keys {
		testenv.MustGet[uint64](s.t)(kv.PutString(s.t.Context(), key, "1"))
	}
}

// watch returns when the watch has got the present keys.
func (s *readerScene) watch(kv jetstream.KeyValue) jetstream.KeyWatcher {
	watcher := testenv.MustGet[jetstream.KeyWatcher](s.t)(kv.WatchAll(s.t.Context()))
	s.t.Cleanup(func() { _ = watcher.Stop() })
	for testenv.Await(s.t, "a key", watcher.Updates()) != nil {
	}
	return watcher
}

func (s *readerScene) openBucket() jetstream.KeyValue {
	return testenv.MustGet[jetstream.KeyValue](s.t)(s.js.KeyValue(s.t.Context(), "prices"))
}

// expectReport is called right after a fault. The report must last, without a second event.
func (s *readerScene) expectReport(stream, cause string) {
	s.t.Helper()
	for _, wait := range []time.Duration{reportTime, 2 * time.Minute} {
		time.Sleep(wait)
		events := s.events.All(connection.EventStalled)
		if len(events) != 1 || events[0].Subject != stream || !strings.Contains(events[0].Err.Error(), cause) {
			s.t.Fatalf("after %v, want one EventStalled for %s with %q", wait, stream, cause)
		}
		if err := guard.Client(s.nc).Report().ReplayErr; err == nil || !strings.Contains(err.Error(), cause) {
			s.t.Fatalf("after %v, ReplayErr is %v, want %q", wait, err, cause)
		}
		s.expectPage("/readyz", cause)
		s.expectMetric("1")
	}
}

// expectHealthy waits, and then expects no report, and this number of earlier ones.
func (s *readerScene) expectHealthy(wait time.Duration, earlier int) {
	s.t.Helper()
	time.Sleep(wait)
	if err, n := guard.Client(s.nc).Report().ReplayErr, s.events.count(connection.EventStalled); err != nil || n != earlier {
		s.t.Fatalf("ReplayErr is %v after %d events, want nil after %d", err, n, earlier)
	}
	s.expectMetric("0")
}

func (s *readerScene) expectPage(path, want string) (body string) {
	s.t.Helper()
	page := httptest.NewRecorder()
	health.Handler(guard.Client(s.nc)).ServeHTTP(page, httptest.NewRequest(http.MethodGet, path, nil))
	if page.Code != http.StatusOK || !strings.Contains(page.Body.String(), want) {
		s.t.Errorf("%s returns %d, want 200 and %q:\n%s", path, page.Code, want, page.Body)
	}
	return page.Body.String()
}

func (s *readerScene) expectMetric(want string) {
	s.t.Helper()
	const metric = "vigil_client_replay_failed{"
	for line := range strings.Lines(s.expectPage("/metrics", metric)) {
		if strings.HasPrefix(line, metric) && !strings.HasSuffix(line, " "+want+"\n") {
			s.t.Errorf("want the value %s: %s", want, line)
		}
	}
}

func TestDeletedConsumerIsReported(t *testing.T) {
	for name, cfg := range map[string]brokertest.Config{"plain": {}, "TLS": {TLS: true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, durable := startReaderScene(t, cfg), jetstream.ConsumerConfig{Durable: "billing"}
				s.consume(s.addConsumer(durable))
				s.expectDelivery()

				testenv.Must(t, s.operator.DeleteConsumer(t.Context(), "ORDERS", "billing"))
				s.expectReport("ORDERS", "consumer billing was deleted")

				s.consume(s.addConsumer(durable))
				s.expectHealthy(repairTime, 1)
				s.expectDelivery()
			})
		})
	}
}

// Another service may delete a consumer as its reader's normal end.
func TestOwnDeletionEndsTheReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startReaderScene(t, brokertest.Config{})
		s.consume(s.addConsumer(jetstream.ConsumerConfig{Durable: "billing"}))
		testenv.Must(t, s.operator.DeleteConsumer(t.Context(), "ORDERS", "billing"))
		time.Sleep(reportTime)
		if err := s.js.DeleteConsumer(t.Context(), "ORDERS", "billing"); !errors.Is(err, jetstream.ErrConsumerNotFound) {
			t.Errorf("the second deletion returns %v", err)
		}
		s.expectHealthy(repairTime, 1)
	})
}

func TestDeletedConsumerGoesToTheDefaultLogger(t *testing.T) {
	var out strings.Builder
	previous := log.Writer()
	log.SetOutput(&out) // the initial slog.Default() writes there
	defer log.SetOutput(previous)
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		s := &readerScene{t: t, operator: connectOperator(t, b)}
		s.nc = testenv.MustGet[*nats.Conn](t)(natsConnect("nats://127.0.0.1:4222", nats.SetCustomDialer(inMemory{b}), guard.Option(guard.Config{})))
		defer s.nc.Close()
		s.js = testenv.MustGet[jetstream.JetStream](t)(jetstream.New(s.nc))
		s.consume(s.addConsumer(jetstream.ConsumerConfig{Durable: "billing"}))
		testenv.Must(t, s.operator.DeleteConsumer(t.Context(), "ORDERS", "billing"))
		time.Sleep(3 * time.Minute)
	})
	log.SetOutput(previous) // ends all writes to out
	for _, want := range []string{"WARN", "event=stalled", "ORDERS", "consumer billing was deleted", "create it again"} {
		if strings.Count(out.String(), "\n") != 1 || !strings.Contains(out.String(), want) {
			t.Errorf("want one line with %q:\n%s", want, &out)
		}
	}
}

func TestExpiredConsumerIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startReaderScene(t, brokertest.Config{})
		consumer := s.addConsumer(jetstream.ConsumerConfig{InactiveThreshold: 5 * time.Second})
		time.Sleep(10 * time.Second)
		running := s.consume(consumer)
		s.expectReport("ORDERS", "consumer billing has no responders")

		running.Stop()
		s.expectHealthy(repairTime, 1)
	})
}

func TestRefusedBatchIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startReaderScene(t, brokertest.Config{})
		s.consume(s.addConsumer(jetstream.ConsumerConfig{Durable: "billing", MaxRequestBatch: 10}))
		s.expectReport("ORDERS", "MaxRequestBatch of 10")

		s.addConsumer(jetstream.ConsumerConfig{Durable: "billing"})
		s.expectDelivery() // at nats.go's next request
		s.expectHealthy(repairTime, 1)
	})
}

func TestWatchAtANewBucketIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startReaderScene(t, brokertest.Config{})
		s.createBucket("apples", "pears", "plums")
		watcher := s.watch(s.openBucket())

		testenv.Must(t, s.operator.DeleteKeyValue(t.Context(), "prices"))
		s.createBucket("apples")
		s.expectReport("KV_prices", "waits for sequence 4, but the stream ends at 1")

		testenv.Must(t, watcher.Stop())
		s.watch(s.openBucket())
		s.expectHealthy(repairTime, 1)
	})
}

// A running watch needs no permission for STREAM.INFO. The guard tries that request once.
func TestProgramSeesNoDenialOfTheGuardsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const denied = "$JS.API.STREAM.INFO.KV_prices"
		cfg := brokertest.Config{User: "operator", Password: "x", Broker: broker.Config{Users: []broker.User{
			{Name: "operator", Proof: broker.Password("x")},
			{Name: "app", Proof: broker.Password("x"), Permissions: &broker.Permissions{Publish: broker.Subjects{Deny: []string{denied}}}},
		}}}
		denials := make(chan error, 10)
		s := startReaderScene(t, cfg, nats.UserInfo("app", "x"), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			if strings.Contains(err.Error(), denied) {
				denials <- err
			}
		}))
		s.createBucket("apples", "pears")
		legacy := testenv.MustGet[nats.JetStreamContext](t)(s.nc.JetStream())
		testenv.MustGet[*nats.Subscription](t)(legacy.SubscribeSync("$KV.prices.>", nats.BindStream("KV_prices"), nats.OrderedConsumer()))
		time.Sleep(time.Second)

		testenv.Must(t, s.operator.DeleteKeyValue(t.Context(), "prices"))
		s.createBucket()
		s.expectHealthy(3*time.Minute, 0)
		if err := s.nc.LastError(); err != nil || len(denials) > 0 || s.events.count(connection.EventServerError) > 0 {
			t.Errorf("the program has got %d denials, and its last error is %v", len(denials), err)
		}
		if n := strings.Count(s.broker.Timeline(), "is sent -ERR"); n != 1 {
			t.Errorf("the broker has denied %d requests, want 1", n)
		}

		testenv.Must(t, s.nc.Publish(denied, nil))
		testenv.Await(t, "the denial of the program's own request", denials)
	})
}

func TestHealthyReadersCauseNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startReaderScene(t, brokertest.Config{})
		s.createBucket("apples")
		s.watch(s.openBucket())
		durable := s.addConsumer(jetstream.ConsumerConfig{Durable: "billing"})
		ordered := testenv.MustGet[jetstream.Consumer](t)(s.js.OrderedConsumer(t.Context(), "ORDERS", jetstream.OrderedConsumerConfig{}))
		requests := testenv.MustGet[*nats.Subscription](t)(s.operator.Conn().SubscribeSync("$JS.API.>"))
		testenv.Must(t, s.operator.Conn().Flush())

		running := s.consume(durable)
		s.consume(ordered)
		s.expectDelivery()
		s.expectHealthy(2*time.Minute, 0)
		running.Drain()
		s.expectHealthy(2*time.Minute, 0)

		pulls := 0
		for m, err := requests.NextMsg(0); err == nil; m, err = requests.NextMsg(0) {
			if !strings.HasPrefix(m.Subject, "$JS.API.CONSUMER.MSG.NEXT.") {
				t.Errorf("a request to %s", m.Subject)
			}
			pulls++
		}
		if pulls == 0 {
			t.Error("the test has seen no request at all")
		}
	})
}

// The answer for the replacement only waits behind a download. Without that consumer, the stream would delete the orders.
func TestLateReplacementIsNotDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startReaderScene(t, brokertest.Config{}, nats.Name("shop"))
		jobs := jetstream.StreamConfig{Name: "JOBS", Storage: jetstream.MemoryStorage, Retention: jetstream.InterestPolicy}
		testenv.MustGet[jetstream.Stream](t)(s.operator.CreateStream(t.Context(), jobs))
		s.consume(testenv.MustGet[jetstream.Consumer](t)(s.js.OrderedConsumer(t.Context(), "JOBS", jetstream.OrderedConsumerConfig{})))
		testenv.MustGet[*nats.Subscription](t)(s.nc.SubscribeSync("download"))
		testenv.Must(t, s.nc.Flush())

		s.broker.Client("shop").Bandwidth(t, 62_500)
		for range 14 {
			testenv.Must(t, s.operator.Conn().Publish("download", make([]byte, 128<<10)))
		}
		time.Sleep(12 * time.Second) // nats.go has missed two heartbeats, and has replaced its consumer
		for range 8 {
			time.Sleep(time.Second)
			testenv.MustGet[*jetstream.PubAck](t)(s.operator.Publish(t.Context(), "JOBS", nil))
		}
		time.Sleep(time.Minute)
		if len(s.received) != 8 {
			t.Errorf("%d of 8 jobs have arrived", len(s.received))
		}
	})
}
