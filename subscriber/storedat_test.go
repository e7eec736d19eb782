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

func TestStoredAt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), b.URL(), subscriber.Config{Dial: b.Dial}))
		defer sub.Close()
		pub := testenv.MustGet[*publisher.Publisher](t)(publisher.From(sub))
		testenv.MustGet[publisher.StreamConfig](t)(pub.EnsureStream(t.Context(), publisher.StreamConfig{Name: "orders"}))
		listen := func(options ...subscriber.Option) <-chan time.Time {
			times := make(chan time.Time, 1)
			_, err := sub.SubscribeFunc("orders", func(m *subscriber.Msg) { times <- m.Clone().StoredAt() }, options...)
			testenv.Must(t, err)
			return times
		}
		live, sent := listen(), time.Now()
		testenv.MustGet[publisher.Stored](t)(pub.Store(t.Context(), "orders", nil))
		if at := <-live; !at.IsZero() {
			t.Errorf("a live message was stored at %v", at)
		}
		time.Sleep(time.Minute)
		for _, option := range []subscriber.ReplayOption{subscriber.FromBeginning(), subscriber.Durable("a"), subscriber.Workers("b")} {
			if at := <-listen(subscriber.Replay(option)); at.Sub(sent).Abs() > time.Second {
				t.Errorf("the message was sent at %v, and stored at %v", sent, at)
			}
		}
	})
}
