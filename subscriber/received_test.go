package subscriber_test

import (
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// An alert on the rate of received messages must fire in a silence, although heartbeats and probes still arrive.
func TestOnlyMessagesOfTheProgramAreCounted(t *testing.T) {
	for name, options := range map[string][]subscriber.Option{
		"plain":   nil,
		"Replay":  {subscriber.Replay()},
		"Durable": {subscriber.Replay(subscriber.Durable("billing"))},
		"Workers": {subscriber.Replay(subscriber.Workers("billing"))},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t, brokertest.Config{JetStream: true})
				pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), b.URL(), publisher.Config{Dial: b.Dial}))
				defer pub.Close()
				_, err := pub.EnsureStream(t.Context(), publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}})
				testenv.Must(t, err)
				cfg := subscriber.Config{Dial: b.Dial, RoutedProbe: 5 * time.Second}
				sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), b.URL(), cfg))
				defer sub.Close()
				_, err = sub.SubscribeFunc("orders", func(*subscriber.Msg) {}, options...)
				testenv.Must(t, err)
				testenv.Must(t, sub.Flush(t.Context()))

				const orders = 3
				for range orders {
					_, err = pub.Store(t.Context(), "orders", nil)
					testenv.Must(t, err)
				}
				time.Sleep(time.Minute)
				if got := sub.Report().Stats.InMessages; got != orders {
					t.Errorf("%d orders count as %d messages", orders, got)
				}
			})
		})
	}
}
