package jetstream

import (
	"fmt"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// BenchmarkSession stores messages through a broker. Each publisher waits for an ack after every
// window of messages.
func BenchmarkSession(b *testing.B) {
	for _, c := range []struct {
		storage            string
		publishers, window int
	}{{"memory", 1, 1}, {"memory", 1, 1000}, {"file", 16, 1}, {"file", 1, 1000}} {
		b.Run(fmt.Sprintf("%s/publishers=%d/window=%d", c.storage, c.publishers, c.window), func(b *testing.B) {
			url := start(b, b.TempDir()).URL()
			if _, err := streamtest.Connect(b, url).Request("$JS.API.STREAM.CREATE.S", fmt.Appendf(nil, `{"name":"S","storage":%q,"max_msgs":10000}`, c.storage), testenv.Patience); err != nil {
				b.Fatal(err)
			}
			var publishers sync.WaitGroup
			b.ResetTimer()
			for range c.publishers {
				nc := streamtest.Connect(b, url)
				publishers.Go(func() {
					if err := publishInWindows(nc, b.N/c.publishers, c.window); err != nil {
						b.Error(err)
					}
				})
			}
			publishers.Wait()
		})
	}
}

func publishInWindows(nc *nats.Conn, messages, window int) (err error) {
	payload := make([]byte, 128)
	for i := 1; i <= messages && err == nil; i++ {
		if i%window == 0 {
			_, err = nc.Request("S", payload, testenv.Patience)
		} else {
			err = nc.Publish("S", payload)
		}
	}
	return err
}
