package guard_test

import (
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testsupport/testenv"
)

// nats.go removes a server that has reached MaxReconnects from its list, and continues with the others.
func TestOneServerReachesMaxReconnects(t *testing.T) {
	t.Parallel()
	for _, limit := range []int{1, 3} {
		b, r := startBroker(t), newRecord(t)
		urls := b.URL() + "," + testenv.RefusingURL(t) + "," + testenv.RefusingURL(t)
		nc := testenv.MustGet[*nats.Conn](t)(natsConnect(urls, nats.DontRandomize(), nats.MaxReconnects(limit), nats.ReconnectWait(1),
			nats.ReconnectJitter(1, 1), guard.Option(guard.Config{Heartbeat: never, OnEvent: r.Add})))
		defer nc.Close()
		r.await(connection.EventConnected, 1)
		for n := 1; n <= limit+2; n++ {
			b.Reset(t)
			testenv.Eventually(t, "a new connection", func() bool { return nc.IsClosed() || r.count(connection.EventResumed) == n })
			if nc.IsClosed() {
				t.Fatalf("limit %d: closed after loss %d:\n%v", limit, n, r)
			}
		}
		if servers := nc.Servers(); len(servers) != 1 {
			t.Errorf("limit %d: servers %v, want only the one that runs", limit, servers)
		}

		b.Kill(t)
		if e := r.await(connection.EventClosed, 1); e.Err == nil {
			t.Errorf("limit %d: closed without a reason when the last server was gone", limit)
		}
	}
}
