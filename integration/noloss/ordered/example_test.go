//go:build slow

package ordered_test

import (
	"context"
	"log"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// consumeOrders calls handle for each message of the stream ORDERS, in order, until ctx ends.
//
// After a server's crash, nats.go creates the consumer again, and the cluster may assign it to the dead server.
// By default, each further attempt has the same name, and so the same server.
func consumeOrders(ctx context.Context, js jetstream.JetStream, handle func(jetstream.Msg)) error {
	consumer, err := js.OrderedConsumer(ctx, "ORDERS", jetstream.OrderedConsumerConfig{
		MaxResetAttempts: 1, // each attempt gets a new name
	})
	if err != nil {
		return err
	}
	running, err := consumer.Consume(handle)
	if err != nil {
		return err
	}
	defer running.Stop()
	<-ctx.Done()
	return nil
}

// readOrders does the same with Messages. There, a failed attempt ends the iterator, so the program must create a new consumer.
func readOrders(ctx context.Context, js jetstream.JetStream, handle func(jetstream.Msg)) error {
	for next := uint64(1); ; {
		var err error
		next, err = readUntilError(ctx, js, next, handle)
		if ctx.Err() != nil {
			return nil
		}
		log.Printf("reading ORDERS again from sequence %d: %v", next, err)
		select {
		case <-time.After(time.Second): // an error such as a missing stream would repeat at once
		case <-ctx.Done():
			return nil
		}
	}
}

// readUntilError starts at the sequence next, and returns the sequence after the last handled message.
func readUntilError(ctx context.Context, js jetstream.JetStream, next uint64, handle func(jetstream.Msg)) (uint64, error) {
	attempt, cancel := context.WithTimeout(ctx, 5*time.Second) // the dead server may get this consumer, too
	defer cancel()
	consumer, err := js.OrderedConsumer(attempt, "ORDERS", jetstream.OrderedConsumerConfig{
		DeliverPolicy:    jetstream.DeliverByStartSequencePolicy,
		OptStartSeq:      next,
		MaxResetAttempts: 1, // Next returns the error of a failed attempt
	})
	if err != nil {
		return next, err
	}
	messages, err := consumer.Messages()
	if err != nil {
		return next, err
	}
	defer messages.Stop()
	for {
		m, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return next, err
		}
		meta, err := m.Metadata()
		if err != nil {
			return next, err
		}
		handle(m)
		next = meta.Sequence.Stream + 1
	}
}
