package guard_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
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

// preferFirst chooses the other server after three attempts at url.
func preferFirst(url string) nats.Option {
	return nats.ReconnectToServer(func(servers []nats.Server, _ nats.ServerInfo) (*nats.Server, time.Duration) {
		first, other := &servers[0], &servers[1]
		if first.URL.String() != url {
			first, other = other, first
		}
		if first.Reconnects < 3 {
			return first, time.Second
		}
		return other, time.Second
	})
}

// The guard does not count early attempts towards MaxReconnects. But a program's callback must see them.
func TestCallbackLeavesADeadServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := new(memoryNetwork)
		first, second := network.start(t), network.start(t)
		nc := testenv.MustGet[*nats.Conn](t)(nats.Connect(first.URL()+","+second.URL(), nats.SetCustomDialer(network),
			nats.DontRandomize(), preferFirst(first.URL()), guard.Option(guard.Config{})))
		defer nc.Close()
		time.Sleep(time.Second)
		ended := nc.StatusChanged(nats.CONNECTED, nats.CLOSED)
		first.Crash(t)
		crashedAt := time.Now()
		<-ended
		if took := time.Since(crashedAt); nc.ConnectedUrl() != second.URL() || took > 20*time.Second {
			t.Errorf("connected to %q after %v, want the second server within 20 s", nc.ConnectedUrl(), took)
		}
	})
}
