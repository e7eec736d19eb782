//go:build slow

package compat

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/broker/login"
	"vigil/connection"
	"vigil/guard"
	"vigil/health"
	"vigil/heartbeat"
	"vigil/subscriber"
)

// A program as people wrote it with commit d021b59. Do not change it: it must compile and do the same.
func Example_programd021b59() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	b, err := broker.Start(broker.Config{
		Port:         broker.RandomPort,
		Users:        []broker.User{{Name: "shop", Proof: login.Password("apples")}},
		Participants: []broker.Participant{jetstream.New(jetstream.Config{})},
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer b.Shutdown(ctx)

	connected := make(chan connection.Event, 1)
	nc, err := nats.Connect(b.URL(), nats.UserInfo("shop", "apples"), nats.MaxReconnects(-1),
		guard.Option(guard.Config{Heartbeat: heartbeat.Within(10 * time.Second), OnEvent: func(e connection.Event) {
			if e.Kind == connection.EventConnected {
				connected <- e
			}
		}}))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer nc.Close()
	fmt.Println("connected:", (<-connected).Server == b.URL())
	_, deaf := guard.Status(nc).Deaf()
	fmt.Println("deaf:", deaf)

	js, err := natsjs.New(nc)
	if err != nil {
		fmt.Println(err)
		return
	}
	if _, err := js.CreateStream(ctx, natsjs.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}, Storage: natsjs.MemoryStorage}); err != nil {
		fmt.Println(err)
	}
	ack, err := js.Publish(ctx, "orders.new", []byte("3 apples"))
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("stored as number", ack.Sequence)

	sub, err := subscriber.Connect(ctx, "nats://shop:apples@"+b.URL()[len("nats://"):], subscriber.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer sub.Close()
	answer := httptest.NewRecorder()
	health.Handler(sub, guard.Client(nc)).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/readyz", nil))
	fmt.Println(answer.Code)
	// Output:
	// connected: true
	// deaf: false
	// stored as number 1
	// 200
}
