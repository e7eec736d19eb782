package jetstream_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
)

// More than 64 MiB wait after large gets and a purge, so the input of all streams is paused. Work takes no virtual
// time, so the test measures only how long the broker sleeps.
func TestPurgeGoesOnWhileTheInputIsPaused(t *testing.T) {
	const subjects, gets, uploads = 60_000, 20, 70
	large := make([]byte, 1_000_000)
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		connect := func(stream jetstream.StreamConfig) (*nats.Conn, jetstream.JetStream) {
			nc, err := nats.Connect(b.URL(), nats.InProcessServer(b), nats.NoReconnect())
			testenv.Must(t, err)
			t.Cleanup(nc.Close)
			js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(10*time.Minute))
			testenv.Must(t, err)
			_, err = js.CreateStream(t.Context(), stream)
			testenv.Must(t, err)
			return nc, js
		}
		_, shop := connect(jetstream.StreamConfig{Name: "ORDERS"})
		nc, js := connect(jetstream.StreamConfig{Name: "DATA", Subjects: []string{"data.>"}, AllowDirect: true})
		for i := range subjects {
			testenv.Must(t, nc.Publish(fmt.Sprint("data.old.", i), nil))
		}
		_, err := js.Publish(t.Context(), "data.large", large)
		testenv.Must(t, err)

		_, err = nc.Subscribe("answers", func(*nats.Msg) {})
		testenv.Must(t, err)
		for range gets {
			testenv.Must(t, nc.PublishRequest("$JS.API.DIRECT.GET.DATA.data.large", "answers", nil))
		}
		testenv.Must(t, nc.PublishRequest("$JS.API.STREAM.PURGE.DATA", "answers", []byte(`{"filter":"data.old.>"}`)))
		for range uploads {
			testenv.Must(t, nc.Publish("data.new", large))
		}
		testenv.Must(t, nc.FlushTimeout(time.Minute))

		began := time.Now()
		_, err = shop.Publish(t.Context(), "ORDERS", nil)
		if slept := time.Since(began); err != nil || slept > time.Second {
			t.Errorf("the order returned %v after %v", err, slept)
		}
	})
}
