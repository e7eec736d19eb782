//go:build slow

// Package replicas_test tests the writers and readers of a stream with three replicas, in a cluster of nats-servers.
package replicas_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab/cluster"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestMain(m *testing.M) { cluster.Main(m, 1) }

const (
	orders = 200
	// heldOrder is in the handlers during the kill, so that both consumers have unacked messages.
	heldOrder = 50
)

// One server leads the stream and both consumers, and has all clients. It is killed.
func TestKilledLeader(t *testing.T) {
	servers := cluster.Start(t, cluster.Config{OnLoopback: true, Settings: func(i int, s *cluster.Server) string {
		return fmt.Sprintf("server_name: s%d\njetstream { store_dir: %q }", i, s.StoreDir())
	}})
	servers.AwaitAnnounced()
	leader, admin := servers[0], servers[1]
	js := testenv.MustGet[jetstream.JetStream](t)(jetstream.New(admin.Local, jetstream.WithDefaultTimeout(requestTimeout)))
	testenv.Eventually(t, "the stream", func() bool {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"orders"}, Replicas: 3})
		return err == nil
	})
	killed := make(chan struct{})
	durable := startReader(t, leader.URL(), killed, subscriber.Durable("durable"))
	workers := startReader(t, leader.URL(), killed, subscriber.Workers("workers"))
	moveLeader(t, admin, "STREAM", "S")
	moveLeader(t, admin, "CONSUMER", "S.durable")
	moveLeader(t, admin, "CONSUMER", "S.workers")
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), leader.URL(), publisher.Config{}))
	defer pub.Close()

	var want []int
	for n := 1; n <= orders; n++ {
		if n == orders/2 {
			durable.awaitDistinct(t, heldOrder)
			workers.awaitDistinct(t, heldOrder)
			leader.Process.Kill()
			close(killed)
		}
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
		ack, err := pub.Store(ctx, "orders", []byte(strconv.Itoa(n)))
		cancel()
		if err != nil || ack.Sequence != uint64(n) {
			t.Fatalf("order %d: got %+v, %v; want it stored once", n, ack, err)
		}
		want = append(want, n)
	}

	workers.awaitDistinct(t, orders)
	if got := durable.awaitDistinct(t, orders); !slices.Equal(got, want) {
		t.Errorf("Durable has handled %v, want each order once and in order", got)
	}
}

// requestTimeout is for requests that are repeated, because an election drops them.
const requestTimeout = 2 * time.Second

// moveLeader makes the first server the leader of a STREAM or a CONSUMER.
func moveLeader(t *testing.T, admin *cluster.Server, kind, name string) {
	testenv.Eventually(t, "the leader of "+name, func() bool {
		info, err := admin.Local.Request("$JS.API."+kind+".INFO."+name, nil, requestTimeout)
		if err == nil && strings.Contains(string(info.Data), `"leader":"s0"`) {
			return true
		}
		if err == nil && strings.Contains(string(info.Data), `"leader":`) {
			_, _ = admin.Local.Request("$JS.API."+kind+".LEADER.STEPDOWN."+name, []byte(`{"placement":{"preferred":"s0"}}`), requestTimeout)
		}
		return false
	})
}

// reader records the orders that reach a handler.
type reader struct {
	mu      sync.Mutex
	handled []int
}

func startReader(t *testing.T, url string, killed <-chan struct{}, way subscriber.ReplayOption) *reader {
	cfg := subscriber.Config{OnEvent: func(e subscriber.Event) { t.Log(e) }}
	sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), url, cfg))
	t.Cleanup(func() { _ = sub.Close() })
	r := new(reader)
	_, err := sub.SubscribeFunc("orders", func(m *subscriber.Msg) {
		n, _ := strconv.Atoi(string(m.Data))
		r.mu.Lock()
		r.handled = append(r.handled, n)
		r.mu.Unlock()
		if n == heldOrder {
			select {
			case <-killed:
			case <-t.Context().Done():
			}
		}
	}, subscriber.Replay(way, subscriber.FromBeginning()))
	testenv.Must(t, err)
	return r
}

// awaitDistinct waits until n different orders have reached the handler, and returns all its calls.
func (r *reader) awaitDistinct(t *testing.T, n int) (handled []int) {
	t.Helper()
	testenv.Eventually(t, fmt.Sprint(n, " orders"), func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		handled = slices.Clone(r.handled)
		return len(slices.Compact(slices.Sorted(slices.Values(handled)))) >= n
	})
	return handled
}
