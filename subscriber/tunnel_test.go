package subscriber_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// deadTunnel is like an SSH channel whose peer has died: it has no deadlines, and its Close ends no Read.
type deadTunnel struct{ net.Conn }

func (deadTunnel) SetDeadline(time.Time) error { return errors.ErrUnsupported }

func (deadTunnel) Close() error { return nil }

func TestDrainInADeadTunnel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := b.Dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			context.AfterFunc(t.Context(), func() { nc.Close() })
			return deadTunnel{nc}, nil
		}
		sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), b.URL(), subscriber.Config{Dial: dial}))
		testenv.MustGet[*subscriber.Subscription](t)(sub.SubscribeFunc("orders", func(*subscriber.Msg) {}))
		b.AwaitSubscribers(t, "orders", 1)

		b.Crash(t)
		drained := make(chan error, 1)
		go func() { drained <- sub.Drain(t.Context()) }()
		select {
		case err := <-drained:
			testenv.Must(t, err)
		case <-time.After(10 * time.Second):
			t.Error("Drain has not returned")
		}
	})
}
