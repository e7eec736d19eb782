package docs

import (
	"testing"

	"vigil/broker/brokertest"
	"vigil/subscriber"
)

// test-kit.md shows this test, word for word: see TestGoOfThePages.
func TestSubscriberReconnects(t *testing.T) {
	b := brokertest.Start(t)
	sub, err := subscriber.Connect(t.Context(), b.URL(), subscriber.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	if _, err := sub.Subscribe("orders.>"); err != nil {
		t.Fatal(err)
	}
	b.AwaitSubscribers(t, "orders.>", 1)
	b.Crash(t)
	b.AwaitStale(t)
	b.Restart(t)
	b.AwaitReconnect(t)
}
