package publisher_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"time"

	"vigil/publisher"
	"vigil/subscriber"
)

// This program prints each order, and forwards it to bills.new on the same connection.
// It needs a broker, such as "vigil broker".
func ExampleFrom() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	sub, err := subscriber.Connect(ctx, "nats://127.0.0.1:4222", subscriber.Config{
		OnEvent: func(e subscriber.Event) { log.Print(e) },
	})
	if err != nil {
		log.Fatal(err)
	}
	pub, err := publisher.From(sub)
	if err != nil {
		log.Fatal(err)
	}
	_, err = sub.SubscribeFunc("orders.>", func(m *subscriber.Msg) {
		fmt.Printf("%s: %s\n", m.Subject, m.Data)
		m.Subject = "bills.new"
		// Ctrl-C ends ctx, but Drain still calls the handler. PublishMsg would send nothing with ctx.
		if err := pub.PublishMsg(context.WithoutCancel(ctx), m.Message()); err != nil {
			log.Print(err)
		}
	})
	if err != nil {
		log.Fatal(err)
	}

	<-ctx.Done()
	grace, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := sub.Drain(grace); err != nil { // also waits until the broker has all bills
		log.Fatal(err)
	}
}
