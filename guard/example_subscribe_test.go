package guard_test

import (
	"fmt"
	"log"

	"github.com/nats-io/nats.go"

	"vigil/guard"
)

// The subscription is at two servers of the cluster, and misses nothing when one of them fails.
func ExampleSubscribe() {
	urls := "nats://a.example.com,nats://b.example.com"
	handle := func(m *nats.Msg) { fmt.Printf("%s: %s\n", m.Subject, m.Data) }

	nc, err := nats.Connect(urls, nats.MaxReconnects(-1), guard.Option(guard.Config{})) // detects a dead server
	if err == nil {
		_, err = guard.Subscribe(nc, "orders.>", handle) // at two servers of the cluster, so one of them may fail
	}
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()
	select {}
}
