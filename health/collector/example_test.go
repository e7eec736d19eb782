package collector_test

import (
	"context"
	"fmt"
	"log"

	"github.com/nats-io/nats.go"
	"github.com/prometheus/client_golang/prometheus"

	"vigil/broker"
	"vigil/guard"
	"vigil/health/collector"
)

func Example() {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Shutdown(context.Background())
	nc, err := nats.Connect(b.URL(), nats.Name("orders"), nats.MaxReconnects(-1), guard.Option(guard.Config{}))
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()

	registry := prometheus.NewRegistry() // or prometheus.DefaultRegisterer
	registry.MustRegister(collector.New(guard.Client(nc)))

	families, err := registry.Gather()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(families[0].GetName())
	for _, label := range families[0].Metric[0].Label {
		fmt.Println(label.GetName(), "=", label.GetValue())
	}
	// Output:
	// vigil_client_connected
	// client = guard
	// name = orders
}
