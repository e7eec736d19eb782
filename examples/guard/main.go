// Command guard prints the messages on orders.> with nats.go. One option makes it detect a dead server within 2 s,
// and log each outage.
//
//	go run ./examples/guard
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

	"github.com/nats-io/nats.go"

	"vigil/guard"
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
	nc, err := nats.Connect(url, nats.MaxReconnects(-1), guard.Option(guard.Config{})) // the guard is the last option
	if err != nil {
		return err
	}
	defer nc.Close()
	_, err = nc.Subscribe("orders.>", func(m *nats.Msg) { fmt.Printf("%s: %s\n", m.Subject, m.Data) })
	if err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}
