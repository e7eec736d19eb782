//go:build slow

// Package ordered_test tests in a real cluster that the guard cures nats.go's ordered consumer, with default settings.
package ordered_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/guard"
	"vigil/heartbeat"
	"vigil/internal/lab/cluster"
	"vigil/internal/testenv"
)

func TestMain(m *testing.M) { cluster.Main(m, 1) }

var names = [cluster.Size]string{"n1", "n2", "n3"}

// settings has a user of the system account, who can request the cluster's leader. Other clients need no login.
const settings = `
server_name: %s
jetstream { store_dir: %q }
accounts { $SYS { users: [ {user: sys, password: sys} ] } }
`

// copies is the number of readers of each kind. The cluster assigns a third of the new consumers to the dead server,
// so the chance that it spares all readers of a kind is below 1 in 10,000.
const copies = 24

// requestTimeout is for requests that are repeated, because an election drops them.
const requestTimeout = 2 * time.Second

// The readers' own server is killed. It must be a process: a server that shuts down announces that, and gets no more consumers.
func TestOrderedConsumersSurviveTheirServer(t *testing.T) {
	servers := cluster.Start(t, cluster.Config{OnLoopback: true, Settings: func(i int, s *cluster.Server) string {
		return fmt.Sprintf(settings, names[i], s.StoreDir())
	}})
	servers.AwaitAnnounced()
	creator := jetStreamOf(t, servers[0].Local)
	var streamLeader string
	testenv.Eventually(t, "the stream", func() bool {
		stream, err := creator.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}, Replicas: 3})
		if err != nil {
			return false
		}
		streamLeader = stream.CachedInfo().Cluster.Leader
		return streamLeader != ""
	})
	// The victim leads nothing. During an election, the cluster would notice its death before it assigns a consumer.
	victim := follower(t, servers[0], streamLeader)
	writer := jetStreamOf(t, servers[(victim+1)%cluster.Size].Local)

	// A slow machine must not look like a dead server.
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect(servers[victim].URL(), nats.MaxReconnects(-1), nats.ErrorHandler(cluster.IgnoreError),
		guard.Option(guard.Config{Heartbeat: heartbeat.Within(testenv.Patience)})))
	t.Cleanup(nc.Close)
	js := testenv.MustGet[jetstream.JetStream](t)(jetstream.New(nc, jetstream.WithDefaultTimeout(testenv.Patience)))
	var readers []*reader
	for range copies {
		readers = append(readers, startReader(t, "Consume", js, consumeOrders), startReader(t, "Messages", js, readOrders))
	}

	store(t, writer, "before")
	awaitOrders(t, readers, "before")
	servers[victim].Process.Kill()
	store(t, writer, "during")
	awaitOrders(t, readers, "before", "during")
	store(t, writer, "after")
	awaitOrders(t, readers, "before", "during", "after")
}

func jetStreamOf(t *testing.T, nc *nats.Conn) jetstream.JetStream {
	return testenv.MustGet[jetstream.JetStream](t)(jetstream.New(nc, jetstream.WithDefaultTimeout(requestTimeout)))
}

// follower returns the index of a server that leads neither the stream nor the cluster.
func follower(t *testing.T, admin *cluster.Server, streamLeader string) int {
	t.Helper()
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect(admin.URL(), nats.UserInfo("sys", "sys"), nats.Timeout(testenv.Patience)))
	defer nc.Close()
	var answer struct {
		Data struct {
			Cluster struct{ Leader string } `json:"meta_cluster"`
		}
	}
	testenv.Eventually(t, "the cluster's leader", func() bool {
		m, err := nc.Request("$SYS.REQ.SERVER.PING.JSZ", nil, requestTimeout)
		return err == nil && json.Unmarshal(m.Data, &answer) == nil && answer.Data.Cluster.Leader != ""
	})
	return slices.IndexFunc(names[:], func(name string) bool { return name != streamLeader && name != answer.Data.Cluster.Leader })
}

func store(t *testing.T, js jetstream.JetStream, order string) {
	t.Helper()
	testenv.Eventually(t, "the ack of "+order, func() bool {
		_, err := js.Publish(t.Context(), "orders", []byte(order), jetstream.WithMsgID(order))
		return err == nil
	})
}

// consumeOrders calls handle for each order, until ctx ends.
func consumeOrders(ctx context.Context, consumer jetstream.Consumer, handle func(jetstream.Msg)) error {
	running, err := consumer.Consume(handle)
	if err != nil {
		return err
	}
	defer running.Stop()
	<-ctx.Done()
	return nil
}

// readOrders does the same with Messages.
func readOrders(ctx context.Context, consumer jetstream.Consumer, handle func(jetstream.Msg)) error {
	messages, err := consumer.Messages()
	if err != nil {
		return err
	}
	defer messages.Stop()
	for {
		m, err := messages.Next(jetstream.NextContext(ctx))
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		handle(m)
	}
}

// reader records the orders that reach a handler.
type reader struct {
	kind string // fixed after construction

	mu      sync.Mutex
	handled []string // guarded by mu
}

func startReader(t *testing.T, kind string, js jetstream.JetStream, read func(context.Context, jetstream.Consumer, func(jetstream.Msg)) error) *reader {
	consumer := testenv.MustGet[jetstream.Consumer](t)(js.OrderedConsumer(t.Context(), "ORDERS", jetstream.OrderedConsumerConfig{}))
	r := &reader{kind: kind}
	var running sync.WaitGroup
	running.Go(func() { // the end of the test ends it, and the cleanup waits for it
		err := read(t.Context(), consumer, func(m jetstream.Msg) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.handled = append(r.handled, string(m.Data()))
		})
		if err != nil {
			t.Errorf("%s: %v", kind, err)
		}
	})
	t.Cleanup(func() {
		if !t.Failed() { // no context ends a Next that still tries to create its consumer
			running.Wait()
		}
	})
	return r
}

func (r *reader) orders() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.handled)
}

// awaitOrders waits until each reader has handled the last of the orders. It must have handled each one once, and in order.
func awaitOrders(t *testing.T, readers []*reader, want ...string) {
	t.Helper()
	isBehind := func(r *reader) bool { return !slices.Contains(r.orders(), want[len(want)-1]) }
	testenv.Poll(func() bool { return !slices.ContainsFunc(readers, isBehind) })
	for _, r := range readers {
		if got := r.orders(); !slices.Equal(got, want) {
			t.Errorf("%s has handled %q, want %q", r.kind, got, want)
		}
	}
	if t.Failed() {
		t.FailNow()
	}
}
