package subscriber

import (
	"context"
	"testing"
	"testing/synctest"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber/internal/jsclient"
)

// panickingMode stands for any bug in a reader's goroutine.
type panickingMode struct{ readMode }

func (panickingMode) startConsumer(context.Context, jsclient.Caller) error { panic("a bug") }

// A durable reader has a second goroutine, which lives as long as the subscription. A panic must not wait for it.
func TestPanicOfAReaderIsNotHidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		p := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), b.URL(), publisher.Config{Dial: b.Dial}))
		defer p.Close()
		testenv.MustGet[publisher.StreamConfig](t)(p.EnsureStream(t.Context(), publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}}))
		s := testenv.MustGet[*Subscriber](t)(Connect(t.Context(), b.URL(), Config{Dial: b.Dial}))
		defer s.Close()
		sub := testenv.MustGet[*Subscription](t)(s.SubscribeFunc("orders", func(*Msg) {}, Replay(Durable("shop"))))
		r := newStreamReader(sub, s)
		r.mode = panickingMode{r.mode}
		panicked := make(chan bool, 1)
		go func() {
			defer func() { panicked <- recover() == "a bug" }()
			r.run()
		}()
		if !testenv.Await(t, "the panic", panicked) {
			t.Error("the reader has ended without its panic")
		}
	})
}
