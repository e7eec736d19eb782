package publisher_test

import (
	"fmt"
	"testing"

	"vigil/broker/brokertest"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
	"vigil/publisher"
	"vigil/subscriber"
)

// A reply has an invalid header line. The requester and a subscriber get the payload and the other headers.
func TestInvalidHeaderLine(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	sub, err := subscriber.Connect(t.Context(), b.URL(), subscriber.Config{Heartbeat: heartbeat.Relaxed()})
	testenv.Must(t, err)
	defer sub.Close()
	pub, err := publisher.From(sub)
	testenv.Must(t, err)
	service := rawconn.Dial(t, b.URL())
	service.Exchange(t, "CONNECT {\"verbose\":false,\"headers\":true}\r\nPING\r\n", "PONG")
	_, err = sub.SubscribeFunc("price", func(m *subscriber.Msg) {
		for _, to := range []string{m.Reply, "copy"} {
			_ = service.Send(fmt.Sprintf("HPUB %s %d %d\r\n%s42\r\n", to, len(m.Data), len(m.Data)+2, m.Data)) // after an error, no reply arrives
		}
	})
	testenv.Must(t, err)
	copies, err := sub.Subscribe("copy")
	testenv.Must(t, err)

	for _, start := range []string{"NATS/1.0\r\n:status: 200", "NATS/1.0\r\nText: two\nlines", "NATS/1.0 fine"} {
		reply, err := pub.Request(t.Context(), "price", []byte(start+"\r\nTrace: 1\r\n\r\n"))
		testenv.Must(t, err)
		if string(reply.Data) != "42" || reply.Header.Get("Trace") != "1" {
			t.Errorf("%q: the reply is %+v", start, reply)
		}
		m := <-copies.Channel()
		if string(m.Data) != "42" || m.Header.Get("Trace") != "1" || m.HeaderErr == nil {
			t.Errorf("%q: the subscriber got %+v", start, m)
		}
	}
}
