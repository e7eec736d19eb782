//go:build slow

package deaf_test

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// A reader receives from a stream whose name is also its subject. It has nats.go's defaults and no durable name, and never
// creates its consumer again.
type reader func(nc *nats.Conn, stream string, handle func(data []byte)) error

var readers = map[string]reader{"Subscribe": subscribe, "Consume": consume, "Fetch": fetch}

func subscribe(nc *nats.Conn, stream string, handle func([]byte)) error {
	js, err := nc.JetStream(nats.MaxWait(testenv.Patience))
	if err != nil {
		return err
	}
	_, err = js.Subscribe(stream, func(m *nats.Msg) { handle(m.Data) })
	return err
}

func consume(nc *nats.Conn, stream string, handle func([]byte)) error {
	c, err := createConsumer(nc, stream)
	if err != nil {
		return err
	}
	_, err = c.Consume(func(m jetstream.Msg) {
		handle(m.Data())
		_ = m.Ack() // the server repeats the message
	})
	return err
}

func fetch(nc *nats.Conn, stream string, handle func([]byte)) error {
	c, err := createConsumer(nc, stream)
	if err != nil {
		return err
	}
	go func() { // ends with the process
		for {
			batch, err := c.Fetch(10)
			if err == nil {
				for m := range batch.Messages() {
					handle(m.Data())
					_ = m.Ack() // the server repeats the message
				}
				err = batch.Error()
			}
			if err != nil {
				time.Sleep(time.Second) // as a program does after an error
			}
		}
	}()
	return nil
}

func createConsumer(nc *nats.Conn, stream string) (jetstream.Consumer, error) {
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(testenv.Patience))
	if err != nil {
		return nil, err
	}
	return js.CreateConsumer(context.Background(), stream, jetstream.ConsumerConfig{})
}

// runProgram runs the readers of all cells, each on its own connection to the URL args[0]. It prints their messages to
// standard error.
func runProgram(args []string) error {
	fault.ExitWithParent()
	err := fault.Each(allCells(), func(c cell) error {
		time.Sleep(c.phase) // the fault must hit the readers at different times of their threshold
		nc, err := nats.Connect(args[0], nats.Timeout(testenv.Patience), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		if err != nil {
			return err
		}
		return readers[c.reader](nc, c.stream(), func(data []byte) { fmt.Fprintln(os.Stderr, c.stream(), string(data)) })
	})
	if err != nil {
		return err
	}
	fmt.Println("started")
	select {}
}
