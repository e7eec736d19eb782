// Command publish publishes an order every second. Without a connection, it queues them.
//
//	go run ./examples/publish
//
// It connects to the servers in NATS_URL, or to 127.0.0.1:4222.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"time"

	"vigil/publisher"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the program at once
	if err := run(ctx, cmp.Or(os.Getenv("NATS_URL"), "nats://127.0.0.1:4222")); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, url string) error {
	pub, err := publisher.Connect(ctx, url, publisher.Config{OnEvent: func(e publisher.Event) { log.Print(e) }})
	if err != nil {
		return err
	}
	defer pub.Close()
	for n := 1; ; n++ {
		if err := pub.Publish(ctx, "orders.new", fmt.Append(nil, "order ", n)); err != nil {
			return err
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return pub.Close() // its error counts the orders that are left
		}
	}
}
