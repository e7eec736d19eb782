//go:build slow

package docs

import (
	"context"
	"errors"
	"testing"

	"vigil/publisher"
)

func storeOrders(ctx context.Context, pub *publisher.Publisher, orders [][]byte) error {
	for _, order := range orders {
		if _, err := pub.StoreAsync(ctx, "orders.new", order); err != nil {
			return err
		}
	}
	return pub.Flush(ctx) // fails if an order is not stored
}

func TestStoreFaster(t *testing.T) {
	atBothServers(t, func(t queueTest) {
		orders := make([][]byte, 100)
		if err := storeOrders(t.ctx, t.pub, orders); !errors.Is(err, publisher.ErrNoStream) {
			t.Fatalf("without a stream, the error is %v", err)
		}
		if _, err := t.pub.EnsureStream(t.ctx, publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}); err != nil {
			t.Fatal(err)
		}
		if err := storeOrders(t.ctx, t.pub, orders); err != nil {
			t.Fatal(err)
		}
		if next, err := t.pub.Store(t.ctx, "orders.new", nil); err != nil || next.Sequence != 101 {
			t.Errorf("the next order has the sequence %d: %v", next.Sequence, err)
		}
	})
}
