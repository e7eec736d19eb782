package brokertest_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// forbiddenPull is the subject of pull requests that the user of streamBrokers may not send.
const forbiddenPull = "$JS.API.CONSUMER.MSG.NEXT.ORDERS.forbidden"

// streamBrokers start a broker with JetStream in the domain "hub", and with the user of the Config.
var streamBrokers = map[string]func(*testing.T, brokertest.Config) *brokertest.Broker{
	"vigil": func(t *testing.T, c brokertest.Config) *brokertest.Broker {
		permissions := &broker.Permissions{Publish: broker.Subjects{Deny: []string{forbiddenPull}}}
		c.Broker.Users = []broker.User{{Name: c.User, Proof: broker.Password(c.Password), Permissions: permissions}}
		c.Broker.Participants = []broker.Participant{jetstream.New(jetstream.Config{Dir: t.TempDir(), Domain: "hub"})}
		return brokertest.Start(t, c)
	},
}

// eachWithOrders runs f on each kind of broker. The stream ORDERS stores orders.> and refunds.>.
func eachWithOrders(t *testing.T, withTLS bool, f func(t *testing.T, b *brokertest.Broker)) {
	for name, start := range streamBrokers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := start(t, brokertest.Config{User: "app", Password: "p", TLS: withTLS})
			admin := connectApp(t, b, "admin")
			config := natsjs.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>", "refunds.>"}}
			testenv.MustGet[natsjs.Stream](t)(apiOf(t, admin, "").CreateStream(t.Context(), config))
			admin.Close()
			f(t, b)
		})
	}
}

func connectApp(t *testing.T, b *brokertest.Broker, name string) *nats.Conn {
	return connectInMemory(t, b, nats.UserInfo("app", "p"), nats.Name(name), nats.Timeout(testTimeout),
		nats.ReconnectWait(10*time.Millisecond), nats.ReconnectJitter(0, 0))
}

// apiOf returns the JetStream API of a domain, or the local one for "".
func apiOf(t *testing.T, nc *nats.Conn, domain string) natsjs.JetStream {
	timeout := natsjs.WithDefaultTimeout(testTimeout)
	if domain == "" {
		return testenv.MustGet[natsjs.JetStream](t)(natsjs.New(nc, timeout))
	}
	return testenv.MustGet[natsjs.JetStream](t)(natsjs.NewWithDomain(nc, domain, timeout))
}

func createConsumer(t *testing.T, js natsjs.JetStream, config natsjs.ConsumerConfig) natsjs.Consumer {
	return testenv.MustGet[natsjs.Consumer](t)(js.CreateOrUpdateConsumer(t.Context(), "ORDERS", config))
}

func consume(t *testing.T, consumer natsjs.Consumer) {
	t.Cleanup(testenv.MustGet[natsjs.ConsumeContext](t)(consumer.Consume(func(natsjs.Msg) {})).Stop)
}

// wantTooFew checks that the client has fewer than n subscribers now, and that the failure contains text.
func wantTooFew(t *testing.T, b *brokertest.Broker, client, subject string, n int, text string) {
	t.Helper()
	wantFailure(t, text, func(t testing.TB) {
		b.AwaitSubscribers(t, subject, n, brokertest.By(client), brokertest.Within(time.Nanosecond))
	})
}

func TestPullRequestsCountByTheirFilter(t *testing.T) {
	t.Parallel()
	readers := []struct {
		name, domain   string
		filter         string
		filters        []string
		covered, other []string
		text           string
	}{
		{name: "one", filter: "orders.*", covered: []string{"orders.*", "orders.new"}, other: []string{"orders.>", "refunds.new"},
			text: "pulls from consumer one of stream ORDERS with the filter orders.*"},
		{name: "several", filters: []string{"orders.new", "refunds.>"}, covered: []string{"orders.new", "refunds.*"}, other: []string{"orders.*"},
			text: "with the filter orders.new or refunds.>"},
		{name: "none", covered: []string{"orders.>", "refunds.new", ">"}, other: []string{"mail.new"}, text: "without a filter"},
		{name: "domain", domain: "hub", filter: "orders.>", covered: []string{"orders.>"}, other: []string{"refunds.>"}, text: "there are 0"},
	}
	for _, withTLS := range []bool{false, true} {
		t.Run(fmt.Sprint("TLS=", withTLS), func(t *testing.T) {
			eachWithOrders(t, withTLS, func(t *testing.T, b *brokertest.Broker) {
				for _, r := range readers {
					js := apiOf(t, connectApp(t, b, r.name), r.domain)
					consumer := createConsumer(t, js, natsjs.ConsumerConfig{Durable: r.name, FilterSubject: r.filter, FilterSubjects: r.filters})
					wantTooFew(t, b, r.name, r.covered[0], 1, "there are 0")
					consume(t, consumer)
					for _, subject := range r.covered {
						b.AwaitSubscribers(t, subject, 1, brokertest.By(r.name))
					}
					for _, subject := range r.other {
						wantTooFew(t, b, r.name, subject, 1, r.text)
					}
				}
				b.AwaitSubscribers(t, "orders.new", len(readers))
			})
		})
	}
}

func TestReaderCountsOnceWithTheLatestFilter(t *testing.T) {
	t.Parallel()
	eachWithOrders(t, false, func(t *testing.T, b *brokertest.Broker) {
		js := apiOf(t, connectApp(t, b, "reader"), "")
		for _, name := range []string{"first", "second"} {
			consume(t, createConsumer(t, js, natsjs.ConsumerConfig{Durable: name, FilterSubjects: []string{"orders.new", "orders." + name}}))
			b.AwaitSubscribers(t, "orders."+name, 1)
		}
		wantTooFew(t, b, "reader", "orders.new", 2, "there are 1")

		createConsumer(t, apiOf(t, connectApp(t, b, "editor"), ""), natsjs.ConsumerConfig{Durable: "first", FilterSubject: "refunds.>"})
		b.AwaitSubscribers(t, "refunds.>", 1)
		wantTooFew(t, b, "reader", "orders.first", 1, "there are 0")
	})
}

func TestPullRequestsWithoutEffectDoNotCount(t *testing.T) {
	t.Parallel()
	eachWithOrders(t, false, func(t *testing.T, b *brokertest.Broker) {
		nc := connectApp(t, b, "reader")
		pull := func(subject string) {
			testenv.Must(t, nc.PublishRequest(subject, nats.NewInbox(), []byte("1")))
			testenv.Must(t, nc.FlushTimeout(testTimeout))
		}
		wantNone := func(text string) {
			t.Helper()
			wantTooFew(t, b, "reader", "orders.>", 1, text)
		}
		const allowedPull = "$JS.API.CONSUMER.MSG.NEXT.ORDERS.allowed"
		for _, name := range []string{"allowed", "forbidden"} {
			createConsumer(t, apiOf(t, nc, ""), natsjs.ConsumerConfig{Durable: name})
		}
		pull(forbiddenPull)
		wantNone("the broker has refused it: 'Permissions Violation")
		pull("$JS.API.CONSUMER.MSG.NEXT.ORDERS.missing")
		wantNone("consumer missing of stream ORDERS with an unknown filter")
		pull(allowedPull)
		b.AwaitSubscribers(t, "orders.>", 1)

		b.Crash(t)
		wantNone("the broker is down")
		b.Restart(t)
		b.AwaitReconnect(t, brokertest.By("reader"))
		wantNone("there are 0")
		pull(allowedPull) // the client does not look up the consumer again
		b.AwaitSubscribers(t, "orders.>", 1)

		nc.Close()
		wantNone("waited")
	})
}

func TestReaderOfALostConsumerDoesNotCount(t *testing.T) {
	t.Parallel()
	eachWithOrders(t, false, func(t *testing.T, b *brokertest.Broker) {
		const pull = "$JS.API.CONSUMER.MSG.NEXT.ORDERS.billing"
		nc := connectApp(t, b, "reader")
		js := apiOf(t, nc, "")
		for range 2 { // the reader counts again with the new consumer
			createConsumer(t, js, natsjs.ConsumerConfig{Durable: "billing"})
			testenv.Must(t, nc.PublishRequest(pull, nats.NewInbox(), nil))
			b.AwaitSubscribers(t, "orders.>", 1)

			testenv.Must(t, js.DeleteConsumer(t.Context(), "ORDERS", "billing"))
			wantNoResponders(t, nc, pull)
			wantTooFew(t, b, "reader", "orders.>", 1, "the broker has refused it: status 503")
		}
	})
}

func wantNoResponders(t *testing.T, nc *nats.Conn, subject string) {
	t.Helper()
	if _, err := nc.Request(subject, nil, testTimeout); !errors.Is(err, nats.ErrNoResponders) {
		t.Fatalf("request to %s: got %v, want no responders", subject, err)
	}
}

// Status 503 arrives after the PONG that checks the request, and the reader repeats its request at once.
func TestLateStatusRefusesAPullRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pull = "far.CONSUMER.MSG.NEXT.ORDERS.billing"
		b := brokertest.Start(t)
		reader, api := connectInMemory(t, b), connectInMemory(t, b)
		inbox := nats.NewInbox()
		testenv.MustGet[*nats.Subscription](t)(reader.Subscribe(inbox, func(*nats.Msg) { _ = reader.PublishRequest(pull, inbox, nil) }))
		testenv.Must(t, reader.Flush())
		raw := testenv.MustGet[net.Conn](t)(b.InProcessConn())
		defer raw.Close()
		go io.Copy(io.Discard, raw) // ends with raw
		fmt.Fprint(raw, "CONNECT {\"headers\":true}\r\n")
		testenv.MustGet[*nats.Subscription](t)(api.Subscribe(pull, func(*nats.Msg) {
			time.AfterFunc(3*time.Nanosecond, func() { fmt.Fprintf(raw, "HPUB %s 16 16\r\nNATS/1.0 503\r\n\r\n\r\n", inbox) })
		}))
		const info = `{"type":"io.nats.jetstream.api.v1.consumer_info_response","stream_name":"ORDERS","name":"billing"}`
		testenv.Must(t, api.Publish(inbox, []byte(info)))

		wantFailure(t, "consumer billing of stream ORDERS without a filter", func(t testing.TB) {
			b.AwaitSubscribers(t, "orders.>", 1, brokertest.Within(50*time.Nanosecond))
		})
	})
}

func TestLostConsumerInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		js := apiOf(t, connectInMemory(t, b), "")
		testenv.MustGet[natsjs.Stream](t)(js.CreateStream(t.Context(), natsjs.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}))
		consumer := createConsumer(t, js, natsjs.ConsumerConfig{Durable: "billing"})
		testenv.Must(t, js.DeleteConsumer(t.Context(), "ORDERS", "billing"))
		consume(t, consumer)

		wantFailure(t, "status 503", func(t testing.TB) {
			b.AwaitSubscribers(t, "orders.>", 1, brokertest.Within(time.Second))
		})
	})
}

// The wait for status 503 does not change the times that a test asserts in a bubble.
func TestReaderHasExactTimesInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		js := apiOf(t, connectInMemory(t, b, nats.PingInterval(time.Second), nats.ReconnectJitter(0, 0)), "")
		testenv.MustGet[natsjs.Stream](t)(js.CreateStream(t.Context(), natsjs.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}))
		consume(t, createConsumer(t, js, natsjs.ConsumerConfig{Durable: "billing"}))
		b.AwaitSubscribers(t, "orders.>", 1)

		b.Crash(t)
		b.AwaitStale(t)
		b.Restart(t)
		if r := b.AwaitReconnect(t); r.Noticed != 3*time.Second || r.Back != 5*time.Second {
			t.Errorf("noticed after %v and back after %v, want 3s and 5s", r.Noticed, r.Back)
		}
	})
}

// This is the README's test, with readers of a stream.
func TestStreamReadersSurviveACrash(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for name, options := range map[string][]subscriber.ReplayOption{
		"Replay":  nil,
		"Durable": {subscriber.Durable("billing")},
		"Workers": {subscriber.Workers("billing")},
		"domain":  {subscriber.Durable("billing"), subscriber.InDomain("hub")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachWithOrders(t, false, func(t *testing.T, b *brokertest.Broker) {
				url := "nats://app:p@" + b.URL()[len("nats://"):]
				sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), url, subscriber.Config{Name: "billing"}))
				defer sub.Close()
				got := make(chan string, 16)
				handle := func(m *subscriber.Msg) { got <- string(m.Data) }
				testenv.MustGet[*subscriber.Subscription](t)(sub.SubscribeFunc("orders.>", handle, subscriber.Replay(options...)))
				b.AwaitSubscribers(t, "orders.>", 1)
				wantTooFew(t, b, "billing", "refunds.>", 1, "")

				b.Crash(t)
				b.AwaitStale(t)
				b.Restart(t)
				b.AwaitReconnect(t)
				b.AwaitSubscribers(t, "orders.>", 1)
				b.Publish(t, "orders.new", []byte("3 apples"))
				if order := testenv.Await(t, "the order", got); order != "3 apples" {
					t.Errorf("got %q", order)
				}
			})
		})
	}
}
