package publisher_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// A worker splits an order twice, and passes on its header. A stream and DropRepeats each keep every item once.
func TestSplitMessage(t *testing.T) {
	for _, method := range []string{"StoreMsg", "PublishMsg", "Confirmed", "RequestMsg", "Replies", "RespondMsg"} {
		t.Run(method, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, b := withinAMinute(t), brokertest.Start(t, brokertest.Config{JetStream: true})
				confirmed, plain := connectToOrders(t, b, publisher.Config{Confirmed: true}), connectTo(t, b, publisher.Config{})
				orders, delivered := make(chan *subscriber.Msg, 1), make(chan string, 10)
				sub := serve(t, b, "split", func(m *subscriber.Msg) { orders <- m })
				_, err := sub.SubscribeFunc("orders.item", func(m *subscriber.Msg) { delivered <- string(m.Data) }, subscriber.DropRepeats(10, time.Minute))
				testenv.Must(t, errors.Join(err, sub.Flush(ctx)))
				testenv.Must(t, confirmed.PublishMsg(ctx, &publisher.Msg{Subject: "split", Reply: "orders.item"}))
				order := <-orders

				items := []string{"apples", "pears", "plums"}
				for _, item := range slices.Repeat(items, 2) {
					m := &publisher.Msg{Subject: "orders.item", Header: order.Header, Data: []byte(item)}
					switch method {
					case "StoreMsg":
						_, err = plain.StoreMsg(ctx, m)
					case "PublishMsg":
						err = plain.PublishMsg(ctx, m)
					case "Confirmed":
						err = confirmed.PublishMsg(ctx, m)
					case "RequestMsg":
						_, err = plain.RequestMsg(ctx, m)
					case "Replies":
						for _, err = range plain.Replies(ctx, m) {
							break
						}
					case "RespondMsg":
						err = order.RespondMsg(ctx, m.Header, m.Data)
					}
					testenv.Must(t, err)
				}
				time.Sleep(time.Second)

				next := testenv.MustGet[publisher.Stored](t)(plain.Store(ctx, "orders.end", nil))
				if stored := int(next.Sequence) - 1; stored != len(items) || len(delivered) != len(items) {
					t.Errorf("%d items: %d stored, %d delivered", len(items), stored, len(delivered))
				}
			})
		})
	}
}

func TestEmptyIDIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		pub := connectToOrders(t, b, publisher.Config{})
		received := make(chan publisher.Header, 1)
		serve(t, b, "orders.new", func(m *subscriber.Msg) { received <- m.Header })
		for _, header := range []publisher.Header{nil, {"Nats-Msg-Id": {""}}, {"Nats-Msg-Id": {""}, "A": {"b"}}} {
			testenv.MustGet[publisher.Stored](t)(pub.StoreMsg(t.Context(), &publisher.Msg{Subject: "orders.new", Header: header}))
			if got := <-received; got.Get("Nats-Msg-Id") == "" || got.Get("A") != header.Get("A") {
				t.Errorf("%v was sent as %v", header, got)
			}
		}
	})
}
