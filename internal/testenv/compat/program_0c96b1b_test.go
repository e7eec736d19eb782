//go:build slow

package compat

import (
	"context"
	"errors"
	"fmt"
	"time"

	"vigil/broker"
	"vigil/heartbeat"
	"vigil/publisher"
	"vigil/subscriber"
)

// A program as people wrote it with commit 0c96b1b. Do not change it: it must compile and do the same.
func Example_program0c96b1b() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	b, err := broker.Start(broker.Config{Port: broker.RandomPort})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer b.Shutdown(ctx)

	events := make(chan subscriber.Event, 100)
	sub, err := subscriber.Connect(ctx, b.URL(), subscriber.Config{
		Name:      "shop",
		Heartbeat: heartbeat.Within(10 * time.Second),
		OnEvent:   func(e subscriber.Event) { events <- e },
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	orders, err := sub.Subscribe("orders.>", subscriber.Queue("shops"), subscriber.MaxMessages(2))
	if err != nil {
		fmt.Println(err)
	}
	if _, err := sub.SubscribeFunc("price.of", func(m *subscriber.Msg) { _ = m.Respond(ctx, []byte("2 euros")) }); err != nil {
		fmt.Println(err)
	}
	if err := sub.Flush(ctx); err != nil {
		fmt.Println(err)
	}

	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{Heartbeat: heartbeat.Lesson()})
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, order := range []string{"3 apples", "2 pears"} {
		if err := pub.Publish(ctx, "orders.new", []byte(order)); err != nil {
			fmt.Println(err)
		}
	}
	for msg, err := range orders.Messages(ctx) {
		if err != nil {
			fmt.Println(err)
			break
		}
		fmt.Printf("%s: %s\n", msg.Subject, msg.Data)
	}
	reply, err := pub.Request(ctx, "price.of", []byte("apples"))
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("%s\n", reply.Data)
	_, err = pub.Request(ctx, "weight.of", []byte("apples"))
	fmt.Println(errors.Is(err, publisher.ErrNoResponders))

	if err := errors.Join(pub.Flush(ctx), sub.Flush(ctx), pub.Close(), sub.Close()); err != nil {
		fmt.Println(err)
	}
	for e := range events {
		switch e.Kind {
		case subscriber.EventConnected:
			fmt.Println("connected:", e.Server == b.URL())
			continue
		case subscriber.EventClosed:
			fmt.Println("closed:", e.Deaf())
		default:
			continue
		}
		break
	}
	// Output:
	// orders.new: 3 apples
	// orders.new: 2 pears
	// 2 euros
	// true
	// connected: true
	// closed: 0s
}
