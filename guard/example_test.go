package guard_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/heartbeat"
	"vigil/internal/testenv"
)

// dial connects as a program does that stays with nats.go.
func dial(url string) (*nats.Conn, error) {
	return natsConnect(url,
		nats.MaxReconnects(-1),       // by default, nats.go stops reconnecting after 60 attempts
		guard.Option(guard.Config{}), // must be the last option
	)
}

// The manual shows the options of dial. With them, nats.go waits 2 s before a reconnect. So the examples, which
// cannot be parallel, have other options.
func TestDialOfTheManual(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	b := startBroker(t)
	nc := testenv.MustGet[*nats.Conn](t)(dial(b.URL()))
	defer nc.Close()
	testenv.Must(t, healthy(nc))
	orders := make(chan *nats.Msg, 1)
	testenv.MustGet[*nats.Subscription](t)(nc.ChanSubscribe("orders.>", orders))
	b.AwaitSubscribers(t, "orders.>", 1, brokertest.Within(stepLimit))
	b.Crash(t)
	b.AwaitStale(t, brokertest.Within(stepLimit))
	b.Restart(t)
	b.AwaitReconnect(t, brokertest.Within(stepLimit))
	b.Publish(t, "orders.new", []byte("3 apples"))
	receive(t, orders, "the order after the crash")
}

// healthy is a function for a health check.
func healthy(nc *nats.Conn) error {
	if since, deaf := guard.Status(nc).Deaf(); deaf {
		return fmt.Errorf("deaf since %v", since)
	}
	return nil
}

// The server of a JetStream consumer loses power and comes back. The consumer continues after its last message.
func Example_consumer() {
	test(func(t testing.TB) {
		b := startBroker(t, natstest.Config{JetStream: true})
		nc, err := nats.Connect(b.URL(), nats.Timeout(10*time.Second), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond),
			guard.Option(guard.Config{}))
		check(err)
		defer nc.Close()
		fmt.Println(healthy(nc))
		ctx := context.Background()
		js, err := jetstream.New(nc)
		check(err)
		stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
		check(err)
		consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "shop"})
		check(err)

		got := make(chan string)
		running, err := consumer.Consume(func(m jetstream.Msg) {
			got <- string(m.Data())
			_ = m.Ack() // otherwise the server delivers it again
		}, guard.ConsumeErrHandler(nc, func(_ jetstream.ConsumeContext, err error) { log.Print(err) }))
		check(err)
		defer running.Stop()

		_, err = js.Publish(ctx, "orders.new", []byte("3 apples"))
		check(err)
		fmt.Println(receive(t, got, "the first order"))
		b.Crash(t)                                    // no FIN, no RST
		b.AwaitStale(t, brokertest.Within(stepLimit)) // the guard has noticed
		b.Restart(t)
		b.AwaitReconnect(t, brokertest.Within(stepLimit))
		check(storeOnce(ctx, js, "orders.new", "order 2", "2 pears"))
		fmt.Println(receive(t, got, "the order after the crash"))
	})
	// Output:
	// <nil>
	// 3 apples
	// 2 pears
}

// A watch of a key-value store, whose server loses power and comes back. At a single server, the guard makes
// the watch continue by itself. In a cluster, nats.go needs up to 20 s to notice that the watch is gone. A new watch
// gets the newest value at once. It also loads all other values of its keys again, and the program must repeat a Watch
// that fails.
func Example_keyValue() {
	test(func(t testing.TB) {
		b := startBroker(t, natstest.Config{JetStream: true})
		resumed := make(chan struct{}, 1)
		nc, err := nats.Connect(b.URL(), nats.Timeout(10*time.Second), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond),
			guard.Option(guard.Config{
				Heartbeat: heartbeat.Within(time.Second), // sooner than by default
				OnEvent: func(e connection.Event) {
					if e.Kind == connection.EventResumed {
						resumed <- struct{}{}
					}
				},
			}))
		check(err)
		defer nc.Close()
		ctx := context.Background()
		js, err := jetstream.New(nc)
		check(err)
		prices, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "prices"})
		check(err)
		_, err = prices.PutString(ctx, "apples", "2 euros")
		check(err)

		watcher, err := prices.Watch(ctx, "apples")
		check(err)
		fmt.Println(string(receive(t, watcher.Updates(), "the first price").Value()))
		b.Crash(t)
		b.AwaitStale(t, brokertest.Within(stepLimit))
		b.Restart(t)
		receive(t, resumed, "the reconnect")
		_, err = prices.PutString(ctx, "apples", "3 euros") // by anybody
		check(err)
		_ = watcher.Stop() // the server may have forgotten it
		watcher, err = prices.Watch(ctx, "apples")
		check(err)
		fmt.Println(string(receive(t, watcher.Updates(), "the price after the crash").Value()))
		check(watcher.Stop())
	})
	// Output:
	// 2 euros
	// 3 euros
}

// stepLimit limits each wait, so that a broken program fails soon.
const stepLimit = 40 * time.Second

// receive returns the next value of c, which must arrive within stepLimit.
func receive[T any](t testing.TB, c <-chan T, what string) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(stepLimit):
		t.Fatalf("waited %v for %s", stepLimit, what)
	}
	return value
}

// test replaces go test: the examples are the bodies of tests.
func test(body func(t testing.TB)) {
	e := &example{}
	defer func() {
		for _, v := range slices.Backward(e.cleanups) {
			v()
		}
	}()
	body(e)
}

// example implements the part of testing.TB that the test kit needs.
type example struct {
	testing.TB
	cleanups []func()
}

func (e *example) Helper()                   {}
func (e *example) Failed() bool              { return false }
func (e *example) Cleanup(f func())          { e.cleanups = append(e.cleanups, f) }
func (e *example) Logf(string, ...any)       {}
func (e *example) Fatal(args ...any)         { panic(fmt.Sprint(args...)) }
func (e *example) Fatalf(f string, a ...any) { panic(fmt.Sprintf(f, a...)) }
func (e *example) TempDir() string {
	dir, err := os.MkdirTemp("", "guard")
	check(err)
	e.Cleanup(func() { check(os.RemoveAll(dir)) })
	return dir
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
