//go:build slow

package docs

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestPageShowsTheTestedWait(t *testing.T) {
	block := blockWith(t, workerPage, ".Backlog()")
	if !strings.Contains(unindented(readFile(t, "docs/outbox_test.go")), unindented(block)) {
		t.Errorf("fillCache differs from this block:\n%s", block)
	}
}

// The handler is as fast as the publisher, so the backlog never reaches 0.
func TestCacheIsReadyOnABusyStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const url, oldPrices, interval = "nats://127.0.0.1:4222", 200, 5 * time.Millisecond
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), url, publisher.Config{Dial: b.Dial}))
		defer pub.Close()
		sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), url, subscriber.Config{Dial: b.Dial}))
		defer sub.Close()
		_, err := pub.EnsureStream(t.Context(), publisher.StreamConfig{Name: "PRICES", Subjects: []string{"prices.>"}})
		testenv.Must(t, err)
		for range oldPrices {
			_, err := pub.StoreAsync(t.Context(), "prices.eur", nil)
			testenv.Must(t, err)
		}
		testenv.Must(t, pub.Flush(t.Context()))

		var publishing sync.WaitGroup
		defer publishing.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 2*oldPrices*interval)
		defer cancel()
		publishing.Go(func() {
			for pub.Publish(ctx, "prices.eur", nil) == nil {
				time.Sleep(interval)
			}
		})
		var handled atomic.Int64
		err = fillCache(ctx, sub, func(*subscriber.Msg) {
			time.Sleep(interval)
			handled.Add(1)
		})
		if n := handled.Load(); err != nil || n < oldPrices {
			t.Errorf("the cache has %d of %d old prices; error: %v", n, oldPrices, err)
		}
		cancel()
		testenv.Must(t, sub.Drain(t.Context()))
	})
}
