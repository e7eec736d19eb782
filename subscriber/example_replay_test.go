package subscriber_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/publisher"
	"vigil/subscriber"
)

// bill handles first the orders that may not have been handled yet, and then new ones.
func bill(ctx context.Context, sub *subscriber.Subscriber, handle func(*subscriber.Msg)) error {
	orders, err := sub.Subscribe("orders.>", subscriber.Replay(subscriber.Durable("billing")))
	if err != nil {
		return err // for example if there is no stream; the text suggests what to do
	}
	for msg, err := range orders.Messages(ctx) {
		if err != nil {
			return err
		}
		handle(msg)
	}
	return nil
}

// The program and the broker end, and are started again. Each order is handled once.
func ExampleReplay() {
	files, err := os.MkdirTemp("", "orders-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(files)
	for run := range 2 {
		stop, url := serveStreams(files)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		pub, err := publisher.Connect(ctx, url, publisher.Config{})
		if err != nil {
			log.Fatal(err)
		}
		if run == 0 { // a stream that keeps orders until they were handled
			order := []byte(`{"name":"ORDERS","subjects":["orders.>"],"retention":"workqueue"}`)
			if _, err := pub.Request(ctx, "$JS.API.STREAM.CREATE.ORDERS", order); err != nil {
				log.Fatal(err)
			}
		}
		last := publisher.Stored{}
		for _, fruit := range []string{"apples", "pears"} {
			if last, err = pub.Store(ctx, "orders.new", []byte(fruit)); err != nil {
				log.Fatal(err)
			}
		}
		sub, err := subscriber.Connect(ctx, url, subscriber.Config{})
		if err != nil {
			log.Fatal(err)
		}
		err = bill(ctx, sub, func(m *subscriber.Msg) {
			fmt.Println(m.Sequence, string(m.Data))
			if m.Sequence == last.Sequence {
				cancel()
			}
		})
		fmt.Println(err)
		sub.Close()
		pub.Close()
		stop()
	}
	// Output:
	// 1 apples
	// 2 pears
	// context canceled
	// 3 apples
	// 4 pears
	// context canceled
}

// serveStreams starts a nats-server that stores its streams in this directory.
func serveStreams(files string) (stop func(), url string) {
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, StoreDir: files, NoSigs: true, NoLog: true})
	if err != nil {
		log.Fatal(err)
	}
	s.Start()
	if !s.ReadyForConnections(time.Minute) {
		log.Fatal("nats-server does not start")
	}
	return func() { s.Shutdown(); s.WaitForShutdown() }, s.ClientURL()
}
