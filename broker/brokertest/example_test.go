package brokertest_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
)

// test runs the body of a test, as go test would.
func test(body func(t testing.TB)) {
	r := &recorder{}
	r.run(body)
	fmt.Print(r.text.String())
}

// connect connects nats.go with settings that detect a dead broker soon.
// nats.go counts its own pauses as silence, so fewer PINGs would end connections on a busy machine.
func connect(url string, options ...nats.Option) *nats.Conn {
	nc, err := nats.Connect(url, append([]nats.Option{nats.PingInterval(500 * time.Millisecond), nats.MaxPingsOutstanding(6),
		nats.Timeout(time.Minute), nats.MaxReconnects(-1), nats.ReconnectWait(10 * time.Millisecond), nats.ReconnectJitter(0, 0)}, options...)...)
	if err != nil {
		panic(err)
	}
	return nc
}

// The broker vanishes silently and is started again. The client under test, here nats.go, must detect
// this by itself, and receive the messages that are published afterwards.
func ExampleStart() {
	test(func(t testing.TB) {
		b := brokertest.Start(t)
		nc := connect(b.URL())
		defer nc.Close()
		got := make(chan string, 1)
		if _, err := nc.Subscribe("orders.>", func(m *nats.Msg) { got <- string(m.Data) }); err != nil {
			t.Fatalf("%v", err)
		}
		soon := brokertest.Within(20 * time.Second)
		b.AwaitSubscribers(t, "orders.>", 1, soon)

		b.Crash(t)
		b.AwaitStale(t, soon)
		b.Restart(t)
		r := b.AwaitReconnect(t, soon)
		fmt.Println(r.Noticed > 0, r.Back > r.Noticed)
		b.Publish(t, "orders.1", []byte("hello again"))
		select {
		case order := <-got:
			fmt.Println(order)
		case <-time.After(20 * time.Second):
			t.Fatalf("the client has reconnected, but receives nothing")
		}
	})
	// Output:
	// true true
	// hello again
}

// A client is cut off. Missed returns the numbers of the messages that it did not get.
func ExampleBroker_Missed() {
	test(func(t testing.TB) {
		b := brokertest.Start(t)
		nc := connect(b.URL(), nats.Name("app"))
		defer nc.Close()
		sub, err := nc.SubscribeSync("orders.>")
		if err != nil {
			t.Fatalf("%v", err)
		}
		soon := brokertest.Within(20 * time.Second)
		b.AwaitSubscribers(t, "orders.>", 1, brokertest.By("app"), soon)

		b.Publish(t, "orders.1", []byte("one"))
		if _, err := sub.NextMsg(20 * time.Second); err != nil {
			t.Fatalf("%v", err)
		}
		b.Client("app").Crash(t) // the broker has lost this client
		b.Publish(t, "orders.1", []byte("two"))
		b.Publish(t, "orders.1", []byte("three"))
		fmt.Println("missed", b.Missed("orders.>"))
	})
	// Output: missed [2 3]
}

// Each message must be handled exactly once. The client reports the numbers of the messages that it has
// handled.
func ExampleBroker_AssertDelivered() {
	test(func(t testing.TB) {
		b := brokertest.Start(t)
		nc := connect(b.URL())
		defer nc.Close()
		sub, err := nc.SubscribeSync("orders.>")
		if err != nil {
			t.Fatalf("%v", err)
		}
		soon := brokertest.Within(20 * time.Second)
		b.AwaitSubscribers(t, "orders.>", 1, soon)
		var handled []int
		for i := 1; i <= 3; i++ {
			b.Publish(t, "orders.new", []byte(strconv.Itoa(i))) // returns i
			m, err := sub.NextMsg(10 * time.Second)
			if err != nil {
				t.Fatalf("%v", err)
			}
			id, _ := strconv.Atoi(string(m.Data))
			handled = append(handled, id)
		}
		b.AssertDelivered(t, "orders.>", handled)
		fmt.Println("handled", handled)
	})
	// Output: handled [1 2 3]
}
