package integration_test

import (
	"bytes"
	"io"
	"testing"
	"time"

	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
	"vigil/publisher"
	"vigil/subscriber"
)

// One of two subscribers vanishes without a FIN. The server's heartbeat finds the stale connection, and closes it. The other
// subscriber misses nothing. The server is Vigil's broker or nats-server, with a PING every second.
func TestStaleSubscriber(t *testing.T) {
	t.Parallel()
	rig.Each(t, []fault.Mode{rig.OnLoopback}, func(t *testing.T, mode fault.Mode, broker string) {
		server := rig.NewHostWith(t, mode, broker, rig.PingEnv+"=1s")

		healthy := rig.Listen(t, server, subscriber.Config{})
		orders := healthy.Collect(t, "orders", "")
		feed := rig.StartFeed(t, server, publisher.Config{}, "orders", 1, 0)

		doomed := rawconn.Dial(t, server.Addr)
		doomed.Exchange(t, "CONNECT {}\r\nSUB orders 1\r\n", "MSG orders")

		// The subscriber vanishes: it sends nothing more, not even a FIN. The test only reads what the server sends to it.
		vanished := time.Now()
		testenv.Must(t, doomed.SetReadDeadline(vanished.Add(testenv.Patience)))
		unanswered, err := io.ReadAll(doomed.In)
		testenv.Must(t, err)
		if !bytes.Contains(unanswered, []byte("-ERR 'Stale Connection'")) {
			t.Fatal("the server has closed the connection, but not as stale")
		}
		t.Logf("With a PING every second, the server has closed the stale subscriber after %.1f s.", time.Since(vanished).Seconds())

		orders.Await(t, feed.Next()+100)
		published := feed.Finish(t)
		orders.Await(t, published-1)
		if received := len(orders.List(t)); received != published {
			t.Fatalf("the other subscriber has %d of %d orders", received, published)
		}
		t.Logf("The other subscriber has all %d orders.", published)
	})
}
