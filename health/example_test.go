package health_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"vigil/broker"
	"vigil/health"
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
	sub, err := subscriber.Connect(ctx, b.URL(), subscriber.Config{Name: "orders"})
	if err != nil {
		log.Fatal(err)
	}
	defer sub.Close()
	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{Name: "invoices"})
	if err != nil {
		log.Fatal(err)
	}
	defer pub.Close()

	mux := http.NewServeMux()
	mux.Handle("/", health.Handler(sub, pub))
	server := httptest.NewServer(mux) // in your program: http.ListenAndServe(":8080", mux)
	defer server.Close()
	show := func(path string) {
		answer, err := http.Get(server.URL + path)
		if err != nil {
			log.Fatal(err)
		}
		answer.Body.Close()
		fmt.Println(path, answer.Status)
	}

	show("/readyz")
	events := sub.Events(ctx)
	if err := b.Shutdown(ctx); err != nil {
		log.Fatal(err)
	}
	for e := range events {
		if e.Kind == subscriber.EventLost {
			break
		}
	}
	fmt.Println("the broker is gone")
	show("/readyz") // Kubernetes sends no traffic
	show("/livez")  // and does not restart the pod: the client reconnects by itself

	// Output:
	// /readyz 200 OK
	// the broker is gone
	// /readyz 503 Service Unavailable
	// /livez 200 OK
}
