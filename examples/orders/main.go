// Command orders is a small example of an application that uses NATS. It records the orders that are published on
// orders.>, each once, and replies to requests on books.total. Its tests show how to test with package brokertest that
// such an application survives the loss of its broker.
//
//	go run ./examples/orders [URL]
//
// Without a URL, it connects to the servers in NATS_URL, or to 127.0.0.1:4222.
package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
)

func main() {
	url := cmp.Or(os.Getenv("NATS_URL"), "nats://127.0.0.1:4222")
	if len(os.Args) > 1 {
		url = os.Args[1]
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	app, err := Start(url)
	if err != nil {
		fmt.Fprintln(os.Stderr, "orders:", err)
		os.Exit(1)
	}
	<-ctx.Done()
	app.Stop()
	fmt.Println("booked", app.Total())
}
