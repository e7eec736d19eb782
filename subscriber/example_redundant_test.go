package subscriber_test

import (
	"context"
	"fmt"
	"log"

	"vigil/subscriber"
)

// The subscription is at two servers of a cluster, and misses no message if one of them fails.
func ExampleRedundant() {
	ctx := context.Background()
	sub, err := subscriber.Connect(ctx, "nats://a:4222,nats://b:4222,nats://c:4222", subscriber.Config{
		OnEvent: func(e subscriber.Event) {
			switch e.Kind {
			case subscriber.EventProtected:
				log.Print("also subscribed at ", e.Server)
			case subscriber.EventUnprotected, subscriber.EventLinesDiffer:
				log.Print("the orders depend on one server: ", e.Err)
			}
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer sub.Close()
	orders, err := sub.Subscribe("orders.>", subscriber.Redundant())
	if err != nil {
		log.Fatal(err)
	}
	for msg, err := range orders.Messages(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s: %s\n", msg.Subject, msg.Data)
	}
}
