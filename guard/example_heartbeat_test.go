package guard_test

import (
	"context"
	"fmt"
	"log"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/guard"
)

// storeOnce writes a message to a stream, also through an election. With the ID, the stream keeps only one copy.
func storeOnce(ctx context.Context, js jetstream.JetStream, subject, id, data string) error {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()
	_, err := guard.Repeat(ctx, js.Conn(), 250*time.Millisecond, func(ctx context.Context) (*jetstream.PubAck, error) {
		return js.Publish(ctx, subject, []byte(data), jetstream.WithMsgID(id), jetstream.WithRetryAttempts(0))
	})
	return err
}

// If a server loses the request of a pull consumer, nats.go repeats it after 30 s. With this heartbeat, it needs 1 s.
//
// Use it only with small messages and a quick handler. nats.go requests another batch after each delay of 1 s, so a slow link
// or a long job makes it collect messages that it cannot handle in time.
func Example_pullHeartbeat() {
	test(func(t testing.TB) {
		b := startBroker(t, natstest.Config{JetStream: true})
		nc, err := nats.Connect(b.URL(), nats.Timeout(10*time.Second), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond),
			guard.Option(guard.Config{}))
		check(err)
		defer nc.Close()
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		js, err := jetstream.New(nc)
		check(err)
		stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
		check(err)
		consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "shop"})
		check(err)

		got := make(chan string, 10)
		running, err := consumer.Consume(func(m jetstream.Msg) {
			_ = m.Ack()
			got <- string(m.Data())
		}, jetstream.PullHeartbeat(500*time.Millisecond),
			guard.ConsumeErrHandler(nc, func(_ jetstream.ConsumeContext, err error) { log.Print(err) }))
		check(err)
		defer running.Stop()

		b.Kill(t)
		b.Restart(t)
		b.AwaitReconnect(t, brokertest.Within(stepLimit))
		check(storeOnce(ctx, js, "orders.new", "order 1", "3 apples"))
		fmt.Println(receive(t, got, "the order after the restart"))
	})
	// Output: 3 apples
}
