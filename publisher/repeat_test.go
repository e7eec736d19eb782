package publisher_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
)

func TestRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), b.URL(), publisher.Config{Name: "shop", Dial: b.Dial}))
		defer pub.Close()
		request := func(subject string) error {
			ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
			defer cancel()
			_, err := publisher.Repeat(ctx, pub, time.Second, func(ctx context.Context) (*publisher.Msg, error) {
				return pub.Request(ctx, subject, nil)
			})
			return err
		}
		worker := testenv.MustGet[*nats.Conn](t)(nats.Connect("", nats.InProcessServer(b)))
		defer worker.Close()
		testenv.MustGet[*nats.Subscription](t)(worker.Subscribe("price", func(m *nats.Msg) { _ = m.Respond(nil) }))
		testenv.Must(t, worker.Flush())

		if err := request("a b"); !errors.Is(err, publisher.ErrBadSubject) || pub.Stats().Repeats != 0 {
			t.Errorf("bad subject: %v after %d repeats", err, pub.Stats().Repeats)
		}
		b.Client("shop").Crash(t)
		if err := request("price"); err != nil || pub.Stats().Repeats == 0 || pub.Report().Stats.Repeats == 0 {
			t.Errorf("lost connection: %v after %d repeats", err, pub.Stats().Repeats)
		}
		if err := request("other"); !errors.Is(err, publisher.ErrNoResponders) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("without a service: %v", err)
		}
		time.AfterFunc(2*time.Second, func() { _ = pub.Close() })
		if err := request("other"); !errors.Is(err, publisher.ErrClosed) {
			t.Errorf("closed: %v", err)
		}
	})
}
