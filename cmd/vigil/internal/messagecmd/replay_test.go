package messagecmd

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// The output takes two messages. Then it fails, or blocks until Ctrl-C.
func TestDurableAcksOnlyWrittenMessages(t *testing.T) {
	for _, end := range []string{"closed pipe", "canceled"} {
		synctest.Test(t, func(t *testing.T) {
			b := brokertest.Start(t, brokertest.Config{JetStream: true})
			pub, err := publisher.Connect(t.Context(), b.URL(), publisher.Config{Dial: b.Dial})
			testenv.Must(t, err)
			defer pub.Close()
			_, err = pub.EnsureStream(t.Context(), publisher.StreamConfig{Name: "S", Subjects: []string{"s"}})
			testenv.Must(t, err)
			for _, text := range []string{"1", "2", "3", "4"} {
				testenv.MustGet[publisher.Stored](t)(pub.Store(t.Context(), "s", []byte(text)))
			}
			flags := subFlags{wait: time.Minute, subscription: subscriptionFlags{replay: replayFlags{durable: "d", all: true}}}
			r, w := io.Pipe()
			defer r.Close()
			first := startSub(t, b, flags, subscriber.Config{}, w)
			testenv.MustGet[int](t)(io.ReadFull(r, make([]byte, len("1\n2\n"))))
			time.Sleep(10 * time.Second) // longer than the consumer's ack_wait
			if end == "canceled" {
				first.interrupt()
			} else {
				r.Close()
			}
			first.wantEnd(t, end)

			var out strings.Builder
			startSub(t, b, flags, subscriber.Config{}, &out).wantEnd(t, "")
			if out.String() != "3\n4\n" {
				t.Errorf("%s: the next run printed %q", end, out.String())
			}
		})
	}
}
