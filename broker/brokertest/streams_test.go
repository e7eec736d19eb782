package brokertest_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/broker/jetstream"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsclient"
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
