//go:build slow

package proxy_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab/fault"
)

// beGoClient is the client program for nats.go, without the guard. Its goroutines end with the process.
func beGoClient(args []string) error {
	fault.ExitWithParent()
	nc, err := nats.Connect(args[0])
	if err != nil {
		return err
	}
	closed := nc.StatusChanged(nats.CLOSED)
	nc.SetReconnectHandler(func(*nats.Conn) {
		for _, url := range nc.Servers() {
			report("known", url)
		}
		report("reconnected", nc.ConnectedAddr())
	})
	if _, err := nc.Subscribe("feed", func(m *nats.Msg) { report("feed", string(m.Data)) }); err != nil {
		return err
	}
	for _, task := range args[2:] {
		if err := startTask(nc, args[1], task); err != nil {
			return fmt.Errorf("%s: %w", task, err)
		}
	}
	fmt.Println("ready")
	<-closed
	return errors.Join(nats.ErrConnectionClosed, nc.LastError())
}

func report(kind, value string) { fmt.Fprintln(os.Stderr, kind, value, time.Now().UnixMilli()) }

// startTask ignores the errors of single messages: the test sees which are missing.
func startTask(nc *nats.Conn, name, task string) error {
	ctx := context.Background()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	switch task {
	case "publish":
		go every(ctx, taskInterval, func(n int) {
			report("sent", strconv.Itoa(n))
			_ = nc.Publish("out."+name, payload(n))
		})
	case "flood":
		data := make([]byte, 25_000)
		go every(ctx, 5*time.Millisecond, func(int) { _ = nc.Publish("flood", data) })
	case "request":
		go every(ctx, taskInterval, func(n int) {
			switch reply, err := nc.Request("echo", payload(n), time.Second); {
			case err != nil:
			case string(reply.Data) == strconv.Itoa(n):
				report("reply", strconv.Itoa(n))
			default:
				report("error", "wrong-reply")
			}
		})
	case "respond":
		_, err = nc.Subscribe("ask."+name, func(m *nats.Msg) { _ = m.Respond(m.Data) })
	case "pull":
		consumer, err := js.Consumer(ctx, "JOBS", name)
		if err != nil {
			return err
		}
		_, err = consumer.Consume(func(m jetstream.Msg) {
			report("pull", string(m.Data()))
			_ = m.Ack()
		})
		return err
	case "watch":
		bucket, err := js.KeyValue(ctx, "STATE")
		if err != nil {
			return err
		}
		watcher, err := bucket.WatchAll(ctx)
		if err != nil {
			return err
		}
		go func() {
			for entry := range watcher.Updates() {
				if entry != nil { // nil follows the initial values
					report("watch", string(entry.Value()))
				}
			}
		}()
	}
	return err
}
