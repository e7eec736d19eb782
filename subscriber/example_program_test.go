package subscriber_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"time"

	"vigil/subscriber"
)

// This program prints orders until you press Ctrl-C. Then it handles the orders that have arrived, and exits.
// It needs a broker, such as "vigil broker".
func Example_program() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	sub, err := subscriber.Connect(ctx, "nats://127.0.0.1:4222", subscriber.Config{
		OnEvent: func(e subscriber.Event) { log.Print(e) },
	})
	if err != nil {
		log.Fatal(err)
	}
	_, err = sub.SubscribeFunc("orders.>", func(m *subscriber.Msg) {
		fmt.Printf("%s: %s\n", m.Subject, m.Data)
	})
	if err != nil {
		log.Fatal(err)
	}

	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := sub.Drain(ctx); err != nil {
		log.Fatal(err)
	}
}
