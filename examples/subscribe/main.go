// Command subscribe prints the messages on orders.>, and logs what happens to its connection.
//
//	go run ./examples/subscribe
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

	"vigil/subscriber"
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
	config := subscriber.Config{OnEvent: func(e subscriber.Event) { log.Print(e) }} // connected, lost, resumed
	sub, err := subscriber.Connect(ctx, url, config)
	if err != nil {
		return err
	}
	defer sub.Close()
	_, err = sub.SubscribeFunc("orders.>", func(m *subscriber.Msg) { fmt.Printf("%s: %s\n", m.Subject, m.Data) })
	if err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}
