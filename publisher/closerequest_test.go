package publisher_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/publisher"
)

func TestCloseWaitsNoMinuteForAFailedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		pub := connectTo(t, b, publisher.Config{OnEvent: func(publisher.Event) {}})
		b.Crash(t)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if _, err := pub.Request(ctx, "price.of", make([]byte, 20_000)); err == nil {
			t.Fatal("a crashed broker has answered")
		}
		began := time.Now()
		_ = pub.Close() // its error counts the request
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("Close took %v", took)
		}
	})
}
