//go:build slow

package publisher_test

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
)

func jetStreamAt(t *testing.T, s *server.Server) jetstream.JetStream {
	nc := testenv.MustGet[*nats.Conn](t)(natsclient.Connect(s.ClientURL()))
	t.Cleanup(nc.Close)
	return testenv.MustGet[jetstream.JetStream](t)(jetstream.New(nc))
}

// connectWithDelays returns a publisher, and the reasons of its events EventStoreDelayed.
func connectWithDelays(t *testing.T, s *server.Server) (*publisher.Publisher, <-chan error) {
	delays := make(chan error, 1000)
	cfg := patient(publisher.Config{IgnoreAnnounced: true, OnEvent: func(e publisher.Event) {
		if e.Kind == publisher.EventStoreDelayed {
			delays <- e.Err
		}
	}})
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), s.ClientURL(), cfg))
	t.Cleanup(func() { pub.Close() })
	return pub, delays
}

type storeResult struct {
	stored publisher.Stored
	err    error
}

// storeInOutage calls Store, and returns after this number of delays. Store must not return before.
func storeInOutage(t *testing.T, pub *publisher.Publisher, delays <-chan error, number int) <-chan storeResult {
	t.Helper()
	result := make(chan storeResult, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), 2*testenv.Patience)
		defer cancel()
		stored, err := pub.Store(ctx, "orders", []byte("second"))
		result <- storeResult{stored, err}
	}()
	for range number {
		select {
		case <-delays:
		case r := <-result:
			t.Fatalf("Store has returned in the outage: %+v, %v", r.stored, r.err)
		}
	}
	return result
}

// The leader has seen the message's ID, but cannot store it. nats-server 2.10 acks the second attempt with the sequence 0.
func TestStoreInAClusterWithoutItsMajority(t *testing.T) {
	t.Parallel()
	servers, options := natsserver.StartStreamCluster(t)
	admin, _ := connectWithDelays(t, servers[0])
	_, err := admin.EnsureStream(t.Context(), publisher.StreamConfig{Name: "orders", Replicas: 3})
	testenv.Must(t, err)
	testenv.MustGet[publisher.Stored](t)(admin.Store(t.Context(), "orders", []byte("first")))
	leader := -1
	testenv.Eventually(t, "the stream's leader", func() bool {
		leader = slices.IndexFunc(servers, func(s *server.Server) bool { return s.JetStreamIsStreamLeader("$G", "orders") })
		return leader >= 0
	})
	pub, delays := connectWithDelays(t, servers[leader])
	followers := []int{(leader + 1) % 3, (leader + 2) % 3}
	for _, i := range followers {
		natsserver.Stop(servers[i])
	}

	result := storeInOutage(t, pub, delays, 2)
	for _, i := range followers {
		natsserver.Start(t, options[i])
	}

	r := <-result
	testenv.Must(t, r.err)
	js := jetStreamAt(t, servers[leader])
	testenv.Eventually(t, fmt.Sprintf("the message at %+v", r.stored), func() bool {
		stream, err := js.Stream(t.Context(), "orders")
		if err != nil {
			return false
		}
		m, err := stream.GetMsg(t.Context(), r.stored.Sequence)
		return err == nil && string(m.Data) == "second" && stream.CachedInfo().State.Msgs == 2
	})
}

func TestStoreAtALeafWaitsForTheHub(t *testing.T) {
	t.Parallel()
	leafPort := testenv.Port(t)
	hubOptions := server.Options{ServerName: "hub", JetStream: true, JetStreamDomain: "hub", StoreDir: t.TempDir(),
		LeafNode: server.LeafNodeOpts{Host: "127.0.0.1", Port: leafPort}}
	hub := natsserver.Start(t, hubOptions)
	remote := &server.RemoteLeafOpts{URLs: []*url.URL{{Scheme: "nats-leaf", Host: fmt.Sprint("127.0.0.1:", leafPort)}}}
	edge := natsserver.Start(t, server.Options{ServerName: "edge", JetStream: true, JetStreamDomain: "edge", StoreDir: t.TempDir(),
		LeafNode: server.LeafNodeOpts{Remotes: []*server.RemoteLeafOpts{remote}}})
	testenv.MustGet[jetstream.Stream](t)(jetStreamAt(t, hub).CreateStream(t.Context(), jetstream.StreamConfig{Name: "orders"}))
	seesStream := func() bool { return edge.GlobalAccount().SubscriptionInterest("orders") }
	testenv.Eventually(t, "the stream's subject at the leaf node", seesStream)
	pub, delays := connectWithDelays(t, edge)
	testenv.MustGet[publisher.Stored](t)(pub.Store(t.Context(), "orders", []byte("first")))
	natsserver.Stop(hub)
	testenv.Eventually(t, "the end of the leaf connection", func() bool { return !seesStream() })

	result := storeInOutage(t, pub, delays, 1)
	natsserver.Start(t, hubOptions)

	if r := <-result; r.err != nil || r.stored.Sequence != 2 {
		t.Errorf("got %+v, %v", r.stored, r.err)
	}
}
