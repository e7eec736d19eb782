package messagecmd

import (
	"bufio"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// Each reply takes much longer on the link than --reply-timeout.
func TestReqWaitsForAnArrivingReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		service, err := subscriber.Connect(t.Context(), b.URL(), subscriber.Config{Dial: b.Dial})
		testenv.Must(t, err)
		defer service.Close()
		_, err = service.SubscribeFunc("help", func(m *subscriber.Msg) {
			for range 3 {
				_ = m.Respond(t.Context(), make([]byte, 200_000))
			}
		})
		testenv.Must(t, err)
		testenv.Must(t, service.Flush(t.Context()))
		pub, err := publisher.Connect(t.Context(), b.URL(), publisher.Config{Name: "req", Dial: b.Dial})
		testenv.Must(t, err)
		defer pub.Close()
		b.Client("req").SlowReader(t, 100_000)

		f := reqFlags{wait: reqWaits{first: 5 * time.Second, further: 300 * time.Millisecond}, replies: 3, raw: true}
		testenv.Must(t, f.ask(t.Context(), pub, &publisher.Msg{Subject: "help"}, &printer{out: bufio.NewWriter(io.Discard)}))
	})
}

// The replies take longer on the link than drainTimeout.
func TestReplyWaitsForASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		sub, err := subscriber.Connect(t.Context(), b.URL(), subscriber.Config{Dial: b.Dial, Heartbeat: heartbeat.Within(time.Minute)})
		testenv.Must(t, err)
		defer sub.Close()
		pub, err := publisher.From(sub)
		testenv.Must(t, err)
		b.Bandwidth(t, 100_000)
		testenv.Must(t, pub.Publish(t.Context(), "inbox", make([]byte, 900_000)))

		testenv.Must(t, flushReplies(t.Context(), sub))
	})
}
