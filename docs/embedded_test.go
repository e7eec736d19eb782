package docs

import (
	"context"
	"fmt"
	"net"
	"testing"

	"vigil/auth"
	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// withEmbeddedBroker is the example that docs/broker.md links to. Its broker has a login, and streams in the directory dir.
// The subscriber reaches it without a socket, and other programs at b.URL().
func withEmbeddedBroker(ctx context.Context, dir, password string, use func(url string, sub *subscriber.Subscriber)) error {
	b, err := broker.Start(broker.Config{
		Port:         broker.RandomPort,
		Users:        []broker.User{{Name: "shop", Proof: broker.Password(password)}},
		Participants: []broker.Participant{jetstream.New(jetstream.Config{Dir: dir})},
	})
	if err != nil {
		return err
	}
	defer b.Shutdown(context.Background())
	dial := func(context.Context, string, string) (net.Conn, error) { return b.InProcessConn() }
	sub, err := subscriber.Connect(ctx, b.URL(), subscriber.Config{Dial: dial, Auth: auth.Password("shop", password)})
	if err != nil {
		return err
	}
	defer sub.Close()
	use(b.URL(), sub)
	return sub.Drain(ctx)
}

// The program runs twice. The second run gets only the new order, so the first one's stream and ack were stored.
func TestEmbeddedBroker(t *testing.T) {
	testenv.NeedAll(t) // tools/stutter stops quick tests for longer than Connect waits
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	const password = "sesame"
	dir := t.TempDir()
	for sequence := uint64(1); sequence <= 2; sequence++ {
		testenv.Must(t, withEmbeddedBroker(ctx, dir, password, func(url string, sub *subscriber.Subscriber) {
			pub, err := publisher.Connect(ctx, url, publisher.Config{Auth: auth.Password("shop", password), Heartbeat: heartbeat.Relaxed()})
			testenv.Must(t, err)
			defer pub.Close()
			_, err = pub.EnsureStream(ctx, publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
			testenv.Must(t, err)
			order := fmt.Sprint("order ", sequence)
			ack, err := pub.Store(ctx, "orders.new", []byte(order))
			testenv.Must(t, err)
			if ack.Sequence != sequence {
				t.Fatalf("%s is stored with the sequence %d", order, ack.Sequence)
			}

			orders := make(chan string, 2)
			_, err = sub.SubscribeFunc("orders.>", func(m *subscriber.Msg) { orders <- string(m.Data) }, subscriber.Replay(subscriber.Durable("billing")))
			testenv.Must(t, err)
			if got := testenv.Await(t, order, orders); got != order {
				t.Errorf("got %q, want %q", got, order)
			}
		}))
	}
}
