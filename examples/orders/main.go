// Command orders is a small example of an application that uses NATS. It records the orders that are published on
// orders.>, each once, and replies to requests on books.total. Its tests show how to test with package brokertest that
// such an application survives the loss of its broker.
//
//	go run ./examples/orders [--stream] [URL]
//
// With --stream, it reads the orders from a stream, and misses none. The server then needs JetStream.
// Without a URL, it connects to the servers in NATS_URL, or to 127.0.0.1:4222.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
)

func main() {
	useStream := flag.Bool("stream", false, "read the orders from a stream, and miss none")
	flag.Parse()
	url := cmp.Or(flag.Arg(0), os.Getenv("NATS_URL"), "nats://127.0.0.1:4222")
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the program at once
	app, err := start(ctx, url, *useStream)
	if err != nil {
		fmt.Fprintln(os.Stderr, "orders:", err)
		os.Exit(1)
	}
	<-ctx.Done()
	app.Stop()
	fmt.Println("booked", app.Total())
}

// application is an App or a StreamApp.
type application interface {
	Stop()
	Total() int
}

func start(ctx context.Context, url string, useStream bool) (application, error) {
	if useStream {
		return StartWithStream(ctx, url)
	}
	return Start(url)
}
