package publisher_test

import (
	"context"
	"log"
	"time"

	"vigil/publisher"
)

// This program publishes one order, and exits when the broker has confirmed it.
// It needs a broker, such as "vigil broker".
func Example_program() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	pub, err := publisher.Connect(ctx, "nats://127.0.0.1:4222", publisher.Config{
		KeepTrying: true, // wait for the broker until ctx ends
		OnEvent:    func(e publisher.Event) { log.Print(e) },
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := pub.Publish(ctx, "orders.new", []byte("3 apples")); err != nil {
		log.Fatal(err)
	}
	if err := pub.Drain(ctx); err != nil {
		log.Fatal(err)
	}
}
