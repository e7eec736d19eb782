//go:build slow

package docs

import (
	"context"
	"errors"
	"log"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

type outboxRow struct {
	id   string
	data []byte
}

func sendRows(ctx context.Context, pub *publisher.Publisher, rows []outboxRow, markSent func(outboxRow)) (err error) {
	pending := make([]*publisher.PendingStore, len(rows))
	for i, row := range rows {
		m := &publisher.Msg{Subject: "orders.new", Data: row.data, Header: publisher.Header{"Nats-Msg-Id": {"orders-" + row.id}}}
		if pending[i], err = pub.StoreMsgAsync(ctx, m); err != nil {
			return err
		}
	}
	for i, row := range rows {
		if _, err := pending[i].Wait(ctx); err != nil {
			return err
		}
		markSent(row)
	}
	return nil
}

func saveBatches(ctx context.Context, sub *subscriber.Subscriber, saveInOneTransaction func([]*subscriber.Msg) error) error {
	orders, err := sub.Subscribe("orders.>", subscriber.Replay(subscriber.Durable("billing")))
	if err != nil {
		return err
	}
	for batch, err := range orders.Batches(ctx, 100) {
		if err != nil {
			return err
		}
		if err := saveInOneTransaction(batch); err != nil {
			log.Print(err)
			_ = batch[0].Retry(time.Second)
		}
	}
	return nil
}

func fillCache(ctx context.Context, sub *subscriber.Subscriber, handle func(*subscriber.Msg)) error {
	start := time.Now()
	var hasNew atomic.Bool
	prices, err := sub.SubscribeFunc("prices.>", func(m *subscriber.Msg) {
		handle(m)
		if m.StoredAt().After(start) {
			hasNew.Store(true)
		}
	}, subscriber.Replay(subscriber.FromBeginning()))
	if err != nil {
		return err
	}
	for !hasNew.Load() {
		if n, isKnown := prices.Backlog(); n == 0 && isKnown {
			break
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		time.Sleep(50 * time.Millisecond)
	}
	return nil
}

// The outbox sends half of its rows twice, as after a crash, and the reader's first transaction fails.
func TestOutboxWithABatchReader(t *testing.T) {
	atBothServers(t, func(t queueTest) {
		_, err := t.pub.EnsureStream(t.ctx, publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
		testenv.Must(t, err)
		var rows []outboxRow
		var want, marked, saved []string
		for i := range 200 {
			id := strconv.Itoa(i)
			rows, want = append(rows, outboxRow{id, []byte(id)}), append(want, id)
		}
		testenv.Must(t, sendRows(t.ctx, t.pub, rows[:100], func(outboxRow) {}))
		testenv.Must(t, sendRows(t.ctx, t.pub, rows, func(row outboxRow) { marked = append(marked, row.id) }))

		ctx, cancel := context.WithCancel(t.ctx)
		defer cancel()
		hasFailed := false
		err = saveBatches(ctx, t.connectSubscriber(), func(batch []*subscriber.Msg) error {
			if !hasFailed {
				hasFailed = true
				return errors.New("the database is away")
			}
			for _, m := range batch {
				saved = append(saved, string(m.Data))
			}
			if len(saved) >= len(rows) {
				cancel()
			}
			return nil
		})
		if !errors.Is(err, context.Canceled) || !slices.Equal(marked, want) || !slices.Equal(saved, want) {
			t.Errorf("%v\nmarked: %v\nsaved: %v", err, marked, saved)
		}
	})
}

func TestCacheWaitsForTheOldMessages(t *testing.T) {
	atBothServers(t, func(t queueTest) {
		_, err := t.pub.EnsureStream(t.ctx, publisher.StreamConfig{Name: "PRICES", Subjects: []string{"prices.>"}})
		testenv.Must(t, err)
		for _, old := range []int64{0, 6000} { // more than the subscription's queue holds
			for range old {
				_, err := t.pub.StoreAsync(t.ctx, "prices.eur", nil)
				testenv.Must(t, err)
			}
			testenv.Must(t, t.pub.Flush(t.ctx))
			var handled atomic.Int64
			testenv.Must(t, fillCache(t.ctx, t.connectSubscriber(), func(*subscriber.Msg) { handled.Add(1) }))
			if n := handled.Load(); n != old {
				t.Errorf("the cache has %d of %d prices", n, old)
			}
		}
	})
}
