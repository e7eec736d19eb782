//go:build slow

package jetstream

import (
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// In each round, four ordered consumers read a stream on disk with 1,500 messages of 100 KiB.
//
//	go test -tags slow -run "^$" -bench LargeStored -benchtime 3x -count 3 ./broker/jetstream
func BenchmarkLargeStored(b *testing.B) {
	b.Run("vigil", func(b *testing.B) { readLargeStream(b, start(b, b.TempDir()).URL()) })
	b.Run("nats-server", func(b *testing.B) {
		readLargeStream(b, natsserver.Start(b, server.Options{JetStream: true, StoreDir: b.TempDir()}).ClientURL())
	})
}

func readLargeStream(b *testing.B, url string) {
	const readers, messages, size = 4, 1500, 100 << 10
	connect := func() jetstream.JetStream {
		return testenv.MustGet[jetstream.JetStream](b)(jetstream.New(streamtest.Connect(b, url)))
	}
	js := connect()
	testenv.MustGet[jetstream.Stream](b)(js.CreateStream(b.Context(), jetstream.StreamConfig{Name: "S"}))
	for range messages {
		testenv.MustGet[*jetstream.PubAck](b)(js.Publish(b.Context(), "S", make([]byte, size)))
	}
	for b.Loop() {
		var left sync.WaitGroup
		left.Add(readers * messages)
		for range readers {
			c := testenv.MustGet[jetstream.Consumer](b)(connect().OrderedConsumer(b.Context(), "S", jetstream.OrderedConsumerConfig{}))
			reading, err := c.Consume(func(jetstream.Msg) { left.Done() }, jetstream.PullMaxMessages(100))
			testenv.Must(b, err)
			b.Cleanup(reading.Stop)
		}
		left.Wait()
	}
	b.ReportMetric(float64(b.N*readers*messages)/b.Elapsed().Seconds(), "msgs/s")
}
