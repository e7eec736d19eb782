package natsprivate

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
)

func TestCheckListening(t *testing.T) {
	testenv.Must(t, CheckListening())
}

func TestOnlyConsumeIsConsume(t *testing.T) {
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect(brokertest.Start(t, brokertest.Config{JetStream: true}).URL(), nats.Timeout(testenv.Patience)))
	defer nc.Close()
	js := testenv.MustGet[jetstream.JetStream](t)(jetstream.New(nc, jetstream.WithDefaultTimeout(testenv.Patience)))
	stream := testenv.MustGet[jetstream.Stream](t)(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}))
	consumer := testenv.MustGet[jetstream.Consumer](t)(stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c"}))
	testenv.MustGet[*nats.Subscription](t)(nc.Subscribe("plain", func(*nats.Msg) {}))
	defer testenv.MustGet[jetstream.MessagesContext](t)(consumer.Messages()).Stop()
	running := testenv.MustGet[jetstream.ConsumeContext](t)(consumer.Consume(func(jetstream.Msg) {}))
	defer running.Stop()

	subs, _ := Subscriptions(nc, Wait)
	for _, sub := range subs {
		if got := IsConsume(sub); got != (sub == ConsumerOf(running).Sub) {
			t.Errorf("%s: got %v", sub.Subject, got)
		}
	}
	if got := Unsubscribed(nc, []string{"plain", "other"}); len(got) != 1 || !got["other"] {
		t.Errorf("unsubscribed: %v", got)
	}
}
