package guard_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nats.go/micro"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	streams "vigil/broker/jetstream"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
	"vigil/internal/testkit/embedded"
	"vigil/internal/testkit/faultproxy"
)

// numbers collects the numbers that a consumer receives.
type numbers struct {
	name string
	came chan int
	all  []int
}

func newNumbers(name string) *numbers { return &numbers{name: name, came: make(chan int, 1000)} }

func (n *numbers) add(data []byte) {
	k, err := strconv.Atoi(string(data))
	if err != nil {
		k = -1
	}
	n.came <- k
}

// awaitLast waits until a number has arrived.
func (n *numbers) awaitLast(t *testing.T, last int) {
	t.Helper()
	for over := time.After(patience); !slices.Contains(n.all, last); {
		select {
		case k := <-n.came:
			n.all = append(n.all, k)
		case <-over:
			t.Fatalf("%s: %d did not come, but %v", n.name, last, n.all)
		}
	}
}

// await waits until the numbers from 1 to last have arrived, and checks that none is missing.
func (n *numbers) await(t *testing.T, last int) {
	t.Helper()
	n.awaitLast(t, last)
	for k := 1; k <= last; k++ {
		if !slices.Contains(n.all, k) {
			t.Errorf("%s: %d is missing: %v", n.name, k, n.all)
		}
	}
}

// After a server has vanished and come back, all JetStream features continue:
// publishing, pull, push and ordered consumers, a key-value watch, an object store, a service.
// The test needs real time, because the kernel drops packets.
func TestJetStreamContinues(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	cfg := brokertest.Config{DropPackets: dropsPackets}
	t.Run("nats-server", func(t *testing.T) {
		t.Parallel()
		testJetStreamGoesOn(t, startBroker(t, natstest.Config{JetStream: true, Config: cfg}))
	})
	t.Run("vigil", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		testJetStreamGoesOn(t, brokertest.StartBackend(t, func(addr net.Addr) (brokertest.Backend, error) {
			return embedded.Start(broker.Config{Participants: []broker.Participant{streams.New(streams.Config{Dir: dir})}}, faultproxy.Login{}, addr)
		}, cfg))
	})
}

func testJetStreamGoesOn(t *testing.T, b *brokertest.Broker) {
	nc, r := connect(t, b.URL())
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	js := testenv.MustGet[jetstream.JetStream](t)(jetstream.New(nc))
	stream := testenv.MustGet[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}))

	var all []*numbers
	collect := func(name string) *numbers {
		n := newNumbers(name)
		all = append(all, n)
		return n
	}
	handler := func(n *numbers) jetstream.MessageHandler {
		return func(m jetstream.Msg) {
			n.add(m.Data())
			_ = m.Ack() // what is not acknowledged comes again
		}
	}
	durable := testenv.MustGet[jetstream.Consumer](t)(stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "pull", AckWait: time.Second}))
	pull := testenv.MustGet[jetstream.ConsumeContext](t)(durable.Consume(handler(collect("pull consumer")), jetstream.PullHeartbeat(time.Second), jetstream.PullExpiry(4*time.Second)))
	defer pull.Stop()
	ordered := testenv.MustGet[jetstream.Consumer](t)(stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{}))
	order := testenv.MustGet[jetstream.ConsumeContext](t)(ordered.Consume(handler(collect("ordered consumer"))))
	defer order.Stop()
	old := testenv.MustGet[nats.JetStreamContext](t)(nc.JetStream(nats.MaxWait(patience)))
	push := collect("push consumer")
	testenv.MustGet[*nats.Subscription](t)(old.Subscribe("orders.>", func(m *nats.Msg) { push.add(m.Data); _ = m.Ack() }, nats.Durable("push"), nats.ManualAck(), nats.AckWait(time.Second)))

	kv := testenv.MustGet[jetstream.KeyValue](t)(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "prices"}))
	watcher := testenv.MustGet[jetstream.KeyWatcher](t)(kv.Watch(ctx, "apples"))
	defer func() { _ = watcher.Stop() }()
	watched := newNumbers("key-value watch") // that has the newest value, and not each
	go func() {                              // owned by the watcher, ends with it
		for e := range watcher.Updates() {
			if e != nil {
				watched.add(e.Value())
			}
		}
	}()
	store := testenv.MustGet[jetstream.ObjectStore](t)(js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "files"}))
	putObject(ctx, t, store, "before")
	service := testenv.MustGet[micro.Service](t)(micro.AddService(nc, micro.Config{Name: "echo", Version: "1.0.0",
		Endpoint: &micro.EndpointConfig{Subject: "echo", Handler: micro.HandlerFunc(func(q micro.Request) { _ = q.Respond(q.Data()) })}}))
	defer func() { _ = service.Stop() }()

	publish := func(n int) {
		t.Helper()
		data := []byte(strconv.Itoa(n))
		id := jetstream.WithMsgID(fmt.Sprint("order ", n))
		for {
			_, err := js.Publish(ctx, "orders.new", data, id, jetstream.WithRetryAttempts(10))
			if err == nil {
				break
			}
			if ctx.Err() != nil {
				t.Fatalf("publish %d: %v", n, err)
			}
		}
		testenv.MustGet[uint64](t)(kv.Put(ctx, "apples", data))
	}
	publish(1)
	for _, n := range all {
		n.await(t, 1)
	}

	b.Crash(t)
	r.awaitNow(connection.EventLost)
	b.Restart(t)
	checkLoss(t, r)
	back := time.Now()
	publish(2)
	publish(3)
	for _, n := range all {
		n.await(t, 3)
		t.Logf("%s: %v after the server was back", n.name, time.Since(back).Round(time.Millisecond))
	}
	if testenv.All() { // nats.go notices by missing heartbeats that the server forgot the watch
		watched.awaitLast(t, 3)
		t.Logf("%s: %v after the server was back", watched.name, time.Since(back).Round(time.Millisecond))
	}
	if got, err := store.GetBytes(ctx, "before"); err != nil || string(got) != "before" {
		t.Errorf("object store: %q, %v", got, err)
	}
	putObject(ctx, t, store, "behind")
	if m, err := nc.RequestWithContext(ctx, "echo", []byte("hello")); err != nil || string(m.Data) != "hello" {
		t.Errorf("service: %v, %v", m, err)
	}
	if n := r.gaps(); n != 1 {
		t.Errorf("%d losses, want 1:\n%v", n, r)
	}
}

// A consumer that repeatedly misses heartbeats gets a new connection.
func TestDeafConsumer(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	nc, r := connectWith(t, b.URL(), guard.Config{Heartbeat: never})
	r.await(connection.EventConnected, 1)
	told := guard.SpacedConsumerErrors(nc, nil)

	// Heartbeats that are missed while there is no connection do not count for the next one.
	b.Kill(t)
	r.await(connection.EventLost, 1)
	for range 3 {
		if told(jetstream.ErrNoHeartbeat) {
			t.Error("a connection was closed, although there was no connection")
		}
	}
	b.Restart(t)
	r.await(connection.EventResumed, 1)

	if told(errors.New("another error")) || told(jetstream.ErrNoHeartbeat) {
		t.Fatal("the connection was given up at the first missed heartbeat")
	}
	if !told(fmt.Errorf("consume: %w", nats.ErrConsumerNotActive)) {
		t.Fatal("the connection was not given up at the second missed heartbeat")
	}
	if lost := r.await(connection.EventLost, 2); lost.Loss.Cause != connection.CauseNotDelivering {
		t.Errorf("the cause is %v", lost.Loss)
	}
	r.await(connection.EventResumed, 2)
	if told(nats.ErrNoHeartbeat) || told(jetstream.ErrNoHeartbeat) {
		t.Error("the connection was given up again within a minute")
	}
	if !told(jetstream.ErrNoHeartbeat) {
		t.Error("the connection stays after the pause")
	}
	r.await(connection.EventLost, 3)
	guard.ConsumeErrHandler(nc, nil)(nil, jetstream.ErrNoHeartbeat)
}
