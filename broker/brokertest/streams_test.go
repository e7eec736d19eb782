package brokertest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestStreamsSurviveARestart(t *testing.T) {
	t.Parallel()
	streams := jetstream.New(jetstream.Config{Dir: t.TempDir()})
	b := brokertest.Start(t, brokertest.Config{Broker: broker.Config{Participants: []broker.Participant{streams}}})
	nc := testenv.MustGet[*nats.Conn](t)(natsclient.Connect(b.URL(), nats.ReconnectWait(10*time.Millisecond), nats.MaxReconnects(-1)))
	defer nc.Close()
	js := testenv.MustGet[nats.JetStreamContext](t)(nc.JetStream(nats.MaxWait(testTimeout)))
	testenv.MustGet[*nats.StreamInfo](t)(js.AddStream(&nats.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}}))
	testenv.MustGet[*nats.PubAck](t)(js.Publish("orders", []byte("kept")))
	for range 2 {
		b.Crash(t)
		b.Restart(t)
		b.AwaitReconnect(t)
		if m, err := js.GetMsg("ORDERS", 1); err != nil || string(m.Data) != "kept" {
			t.Errorf("stored: %v, %v", m, err)
		}
	}
}

func TestJetStreamInVirtualTime(t *testing.T) {
	for _, name := range []string{"first", "second"} { // nothing of one bubble may reach the next
		t.Run(name, func(t *testing.T) { synctest.Test(t, storeThroughFaults) })
	}
}

// storeThroughFaults stores a message before each fault, and then reads all of them.
func storeThroughFaults(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	b := brokertest.Start(t, brokertest.Config{JetStream: true})
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(ctx, b.URL(), publisher.Config{Dial: b.Dial}))
	defer pub.Close()
	testenv.MustGet[publisher.StreamConfig](t)(pub.EnsureStream(ctx, publisher.StreamConfig{Name: "orders"}))
	faults := []func(testing.TB){b.Crash, b.Kill, b.Restart, b.LameDuck}
	for i, fault := range faults {
		testenv.MustGet[publisher.Stored](t)(pub.Store(ctx, "orders", []byte{byte(i)}))
		fault(t)
		b.Restart(t)
	}
	sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(ctx, b.URL(), subscriber.Config{Dial: b.Dial}))
	defer sub.Close()
	orders := testenv.MustGet[*subscriber.Subscription](t)(sub.Subscribe("orders", subscriber.Replay(subscriber.FromSequence(1))))
	messages := orders.Channel()
	for i := range faults {
		if m := testenv.Await(t, "a stored message", messages); m.Data[0] != byte(i) {
			t.Fatalf("message %d has %v", i, m.Data)
		}
	}
}

// After the restart, the commit of the message waits for a task of the stream with MaxAge. If JetStream's loop did not sleep
// meanwhile, virtual time would not advance, and this test would never end.
func TestRestartWithMaxAgeInVirtualTime(t *testing.T) {
	watchdog := time.AfterFunc(testenv.Patience, func() { panic("virtual time does not advance") })
	defer watchdog.Stop()
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), b.URL(), publisher.Config{Dial: b.Dial}))
		defer pub.Close()
		for _, stream := range []publisher.StreamConfig{
			{Name: "ORDERS", Subjects: []string{"orders"}},
			{Name: "LOGS", Subjects: []string{"logs"}, MaxAge: time.Hour},
		} {
			_, err := pub.EnsureStream(t.Context(), stream)
			testenv.Must(t, err)
		}
		b.Crash(t)
		time.Sleep(3 * time.Second)
		b.Restart(t)
		b.Publish(t, "orders", []byte("3 apples"))
		time.Sleep(time.Second)
		stored, err := pub.Store(t.Context(), "orders", []byte("2 pears"))
		if err != nil || stored.Sequence != 2 {
			t.Errorf("the next message: %+v, %v", stored, err)
		}
	})
}
