//go:build slow

package natstest_test

import (
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }

// nats-server works in virtual time, too.
func TestDefaultsOfNATSGoInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := natstest.Start(t)
		nc, err := nats.Connect("", nats.InProcessServer(b))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		b.AwaitConnect(t)
		start := time.Now()
		b.BlackHole(t, brokertest.Both)
		b.AwaitStale(t)
		if took := time.Since(start); took != 6*time.Minute {
			t.Errorf("found after %v, want 6m", took)
		}
	})
}

// Stored messages are still there after a crash.
func TestJetStreamSurvivesACrash(t *testing.T) {
	t.Parallel()
	b := natstest.Start(t, natstest.Config{JetStream: true})
	nc, err := natsclient.Connect(b.URL(), nats.ReconnectWait(10*time.Millisecond), nats.ReconnectJitter(0, 0), nats.MaxReconnects(-1))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := nc.JetStream()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.AddStream(&nats.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := js.Publish("orders.1", []byte("kept")); err != nil {
		t.Fatal(err)
	}
	b.Crash(t)
	b.Restart(t)
	b.AwaitReconnect(t)
	m, err := js.GetMsg("ORDERS", 1)
	if err != nil || string(m.Data) != "kept" {
		t.Errorf("stored: %v, %v", m, err)
	}
}

// When a server stops, its clients move to other servers of the cluster, which it has announced.
func TestCluster(t *testing.T) {
	t.Parallel()
	brokers := natstest.StartCluster(t, 3)
	nc, err := natsclient.Connect(brokers[0].URL(), nats.Name("app"), nats.ReconnectWait(10*time.Millisecond), nats.ReconnectJitter(0, 0), nats.DontRandomize())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	got := make(chan *nats.Msg, 64)
	if _, err := nc.ChanSubscribe("orders.>", got); err != nil {
		t.Fatal(err)
	}
	brokers[0].AwaitSubscribers(t, "orders.>", 1)
	moved := nc.StatusChanged(nats.CONNECTED)
	brokers[0].Kill(t)
	<-moved
	at := nc.ConnectedUrl()
	for _, b := range brokers[1:] {
		if b.URL() == at {
			b.AwaitSubscribers(t, "orders.>", 1, brokertest.By("app"))
			b.Publish(t, "orders.1", []byte("moved"))
			if m := <-got; string(m.Data) != "moved" {
				t.Errorf("got %q", m.Data)
			}
			comesBack(t, brokers[0], got)
			return
		}
	}
	t.Errorf("connected to %s, which is not another server of the cluster", at)
}

// comesBack restarts a server of a cluster, and checks that a message published there reaches a client
// of another server.
func comesBack(t *testing.T, b *brokertest.Broker, got chan *nats.Msg) {
	t.Helper()
	b.Restart(t)
	b.AwaitSubscribers(t, "orders.>", 1)
	b.Publish(t, "orders.1", []byte("by the restarted"))
	if m := testenv.Await(t, "the message", got); string(m.Data) != "by the restarted" {
		t.Errorf("got %q", m.Data)
	}
}

// Config.Server can change the options of nats-server.
func TestServerOptions(t *testing.T) {
	t.Parallel()
	b := natstest.Start(t, natstest.Config{Server: func(o *server.Options) { o.MaxPayload = 100 }})
	nc, err := natsclient.Connect(b.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if nc.MaxPayload() != 100 {
		t.Errorf("the payload is limited to %d bytes, want 100", nc.MaxPayload())
	}
}

func TestRestartAfterTheRoutePortWasTaken(t *testing.T) {
	b := natstest.StartCluster(t, 2)[0]
	routes := natstest.Server(t, b).ClusterAddr()
	b.Kill(t)
	if l, err := net.ListenTCP("tcp", routes); err == nil { // otherwise it is taken already
		defer l.Close()
	}
	b.Restart(t)
	testenv.Eventually(t, "a route", func() bool { return natstest.Server(t, b).NumRoutes() > 0 })
}

func TestRoutePortIsTakenDuringTheStart(t *testing.T) {
	t.Parallel()
	var once sync.Once
	takePort := func(o *server.Options) {
		once.Do(func() {
			l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: o.Cluster.Port})
			if err == nil { // otherwise it is taken already
				t.Cleanup(func() { l.Close() })
			}
		})
	}
	for _, b := range natstest.StartCluster(t, 2, natstest.Config{JetStream: true, Server: takePort}) {
		if s := natstest.Server(t, b); !s.JetStreamIsClustered() || s.NumRoutes() == 0 {
			t.Errorf("%s: JetStream is clustered: %t, routes: %d", s.Name(), s.JetStreamIsClustered(), s.NumRoutes())
		}
	}
}

// The election of a leader takes seconds, so this test only checks that the servers start.
func TestClusterWithJetStream(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 2, natstest.Config{JetStream: true})
	servers[0].Restart(t)
	for _, b := range servers {
		if s := natstest.Server(t, b); !s.JetStreamIsClustered() || s.NumRoutes() == 0 {
			t.Errorf("%s: JetStream is clustered: %t, routes: %d", s.Name(), s.JetStreamIsClustered(), s.NumRoutes())
		}
	}
}
