package publisher_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"time"

	"vigil/broker"
	"vigil/publisher"
	"vigil/subscriber"
)

func Example() {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	defer b.Shutdown(ctx)

	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{
		Name:    "orders",
		OnEvent: func(e publisher.Event) { log.Print(e) },
	})
	if err != nil {
		log.Fatal(err)
	}
	defer pub.Close()

	if err := pub.Publish(ctx, "orders.new", []byte("3 apples")); err != nil {
		log.Fatal(err)
	}
	if err := pub.Flush(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println("the broker has it")
	// Output: the broker has it
}

func ExamplePublisher_Request() {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	defer b.Shutdown(ctx)

	sub, err := subscriber.Connect(ctx, b.URL(), subscriber.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer sub.Close()
	if _, err := sub.SubscribeFunc("price.of", func(m *subscriber.Msg) {
		// Respond sends nothing after its context has ended. During a Drain, the handler must still reply.
		if err := m.Respond(context.WithoutCancel(ctx), []byte("2 euros")); err != nil {
			log.Print(err)
		}
	}); err != nil {
		log.Fatal(err)
	}
	if err := sub.Flush(ctx); err != nil { // the subscription is in effect
		log.Fatal(err)
	}

	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer pub.Close()
	reply, err := pub.Request(ctx, "price.of", []byte("apples"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", reply.Data)
	if _, err := pub.Request(ctx, "weight.of", []byte("apples")); errors.Is(err, publisher.ErrNoResponders) {
		fmt.Println("nobody knows the weight")
	}
	// Output:
	// 2 euros
	// nobody knows the weight
}

// Many programs may answer a request, and their number is not known. The loop ends when
// no reply has arrived for a while, or when the caller has enough replies.
func ExamplePublisher_Replies() {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	defer b.Shutdown(ctx)

	sub, err := subscriber.Connect(ctx, b.URL(), subscriber.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer sub.Close()
	for _, room := range []string{"kitchen", "cellar"} {
		if _, err := sub.SubscribeFunc("who.is.there", func(m *subscriber.Msg) {
			if err := m.Respond(context.WithoutCancel(ctx), []byte(room)); err != nil {
				log.Print(err)
			}
		}); err != nil {
			log.Fatal(err)
		}
	}
	if err := sub.Flush(ctx); err != nil {
		log.Fatal(err)
	}

	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer pub.Close()
	asking, enough := context.WithCancel(ctx)
	defer enough()
	quiet := time.AfterFunc(5*time.Second, enough)
	defer quiet.Stop()
	var rooms []string
	for m, err := range pub.Replies(asking, &publisher.Msg{Subject: "who.is.there"}) {
		if errors.Is(err, context.Canceled) {
			break
		}
		if err != nil {
			log.Fatal(err)
		}
		if rooms = append(rooms, string(m.Data)); len(rooms) == 2 {
			break
		}
		quiet.Reset(5 * time.Second)
	}
	slices.Sort(rooms)
	fmt.Println(rooms)
	// Output: [cellar kitchen]
}

// PublishSync returns nil if the broker has received the message. If that is not certain, it returns an error.
func ExamplePublisher_PublishSync() {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	defer b.Shutdown(ctx)

	// With Confirmed, the message is sent again after a loss, and PublishSync waits for that.
	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{Confirmed: true})
	if err != nil {
		log.Fatal(err)
	}
	defer pub.Close()
	if err := pub.PublishSync(ctx, "orders.new", []byte("3 apples")); err != nil {
		log.Fatal(err)
	}
	fmt.Println(pub.Status().Unconfirmed)
	// Output: 0 messages (0 bytes)
}
