package docs_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/publisher"
	"vigil/subscriber"
)

// docs/broker/README.md shows a part of embed, word for word: see pages_test.go.

// receive prints the messages on orders.> that send publishes, and replies to its request.
func receive(ctx context.Context, url string) error {
	sub, err := subscriber.Connect(ctx, url, subscriber.Config{
		OnEvent: func(e subscriber.Event) { log.Print(e) }, // connected, lost, resumed …
	})
	if err != nil {
		return err
	}
	defer sub.Close()
	_, err = sub.SubscribeFunc("orders.>", func(m *subscriber.Msg) {
		fmt.Printf("%s: %s\n", m.Subject, m.Data)
	})
	if err != nil {
		return err
	}
	if _, err := sub.SubscribeFunc("price.of", func(m *subscriber.Msg) {
		if err := m.Respond(ctx, []byte("2 euros")); err != nil {
			log.Print(err)
		}
	}); err != nil {
		return err
	}
	if err := sub.Flush(ctx); err != nil { // the subscriptions are in effect
		return err
	}
	if err := send(ctx, url); err != nil {
		return err
	}
	return sub.Drain(ctx)
}

// send publishes an order and asks for a price.
func send(ctx context.Context, url string) error {
	pub, err := publisher.Connect(ctx, url, publisher.Config{})
	if err != nil {
		return err
	}
	defer pub.Close()
	if err := pub.Publish(ctx, "orders.new", []byte("3 apples")); err != nil {
		return err
	}
	reply, err := pub.Request(ctx, "price.of", []byte("apples"))
	if err != nil {
		return err
	}
	fmt.Printf("%s\n", reply.Data)
	return nil
}

// embed runs a broker in this program, and calls use with its URL and a connected client.
func embed(ctx context.Context, use func(url string, nc *nats.Conn) error) error {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort})
	if err != nil {
		return err
	}
	// A context that is done would drop the queued messages.
	defer b.Shutdown(context.Background())
	nc, err := nats.Connect("", nats.InProcessServer(b)) // from elsewhere: b.URL()
	if err != nil {
		return err
	}
	defer nc.Close()
	return use(b.URL(), nc)
}

func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	err := embed(ctx, func(url string, nc *nats.Conn) error {
		fmt.Println("connected:", nc.IsConnected())
		return receive(ctx, url)
	})
	if err != nil {
		log.Fatal(err)
	}
	// Unordered output:
	// connected: true
	// orders.new: 3 apples
	// 2 euros
}
