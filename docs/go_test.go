package docs

import (
	"context"
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testsupport/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// docs/go.md shows a part of addJob, word for word: see TestGoOfThePages.
func addJob(ctx context.Context, url string) error {
	pub, err := publisher.Connect(ctx, url, publisher.Config{})
	if err != nil {
		return err
	}
	defer pub.Close()
	_, err = pub.EnsureStream(ctx, publisher.StreamConfig{Name: "JOBS", Subjects: []string{"jobs.>"}, MaxAge: 7 * 24 * time.Hour})
	if err != nil {
		return err
	}
	_, err = pub.Store(ctx, "jobs.mail", []byte("hello"))
	return err
}

func TestAddJob(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	testenv.Must(t, addJob(ctx, b.URL()))
}

// docs/go.md shows a part of bill, word for word.
func bill(sub *subscriber.Subscriber, handle func(*subscriber.Msg)) error {
	inOrder := subscriber.Replay(subscriber.Durable("billing"), subscriber.FromBeginning())
	_, err := sub.SubscribeFunc("orders.>", handle, inOrder)
	return err
}

func TestNewDurableGetsAnEarlierOrder(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	store(t, b, "ORDERS", "orders", "3 apples")
	sub, err := subscriber.Connect(t.Context(), b.URL(), subscriber.Config{KeepTrying: true})
	testenv.Must(t, err)
	defer sub.Close()
	orders := make(chan string, 1)
	testenv.Must(t, bill(sub, func(m *subscriber.Msg) { orders <- string(m.Data) }))
	if got := testenv.Await(t, "the order", orders); got != "3 apples" {
		t.Errorf("got %q", got)
	}
}

// store creates a stream for the subjects below prefix, with one message.
func store(t *testing.T, b *brokertest.Broker, stream, prefix, data string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{KeepTrying: true})
	testenv.Must(t, err)
	defer pub.Close()
	_, err = pub.EnsureStream(ctx, publisher.StreamConfig{Name: stream, Subjects: []string{prefix + ".>"}})
	testenv.Must(t, err)
	_, err = pub.Store(ctx, prefix+".new", []byte(data))
	testenv.Must(t, err)
}
