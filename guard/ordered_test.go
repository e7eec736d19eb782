package guard_test

import (
	"bytes"
	"net"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
)

// deadPlacement imitates a cluster that has assigned a consumer to a dead server: requests to create a consumer with
// that name get no answer, until the name is deleted. It does that for the first name after isOn was set.
type deadPlacement struct {
	isOn atomic.Bool
	name []byte // of the consumer at the dead server; guarded by nats.go's lock
}

func (d *deadPlacement) Dial(network, address string) (net.Conn, error) {
	nc, err := net.Dial(network, address)
	return deadPlacementConn{nc, d}, err
}

type deadPlacementConn struct {
	net.Conn
	*deadPlacement
}

// deadSubject has a subscriber that never answers.
const deadSubject = "$NO"

func (c deadPlacementConn) Write(b []byte) (int, error) {
	const create, remove = "$JS.API.CONSUMER.CREATE.ORDERS.", "$JS.API.CONSUMER.DELETE.ORDERS."
	if _, rest, found := bytes.Cut(b, []byte(create)); found && c.isOn.Swap(false) {
		c.name, _, _ = bytes.Cut(bytes.Clone(rest), []byte(" "))
	}
	if c.name == nil {
		return c.Conn.Write(b)
	}
	subject := create + string(c.name) + " "
	b = bytes.ReplaceAll(b, []byte(subject), []byte(deadSubject+subject[len(deadSubject):]))
	if bytes.Contains(b, []byte(remove+string(c.name)+" ")) {
		c.name = nil
	}
	return c.Conn.Write(b)
}

// After a reconnect, nats.go creates an ordered consumer again. If the cluster assigns it to the dead server, nats.go
// repeats that name without end. The guard deletes it.
func TestOrderedConsumerOnDeadServer(t *testing.T) {
	testenv.NeedAll(t) // nats.go waits 10 s for the answer, and holds a lock that would stop virtual time
	t.Parallel()
	t.Run("Consume", func(t *testing.T) {
		testDeadPlacement(t, func(c jetstream.Consumer, handle jetstream.MessageHandler) (stop func()) {
			return testenv.MustGet[jetstream.ConsumeContext](t)(c.Consume(handle)).Stop
		})
	})
	t.Run("Messages", func(t *testing.T) {
		testDeadPlacement(t, func(c jetstream.Consumer, handle jetstream.MessageHandler) (stop func()) {
			messages := testenv.MustGet[jetstream.MessagesContext](t)(c.Messages())
			go func() { // ends at stop
				for m, err := messages.Next(); err == nil; m, err = messages.Next() {
					handle(m)
				}
			}()
			return messages.Stop
		})
	})
}

func testDeadPlacement(t *testing.T, read func(jetstream.Consumer, jetstream.MessageHandler) (stop func())) {
	t.Parallel()
	b, ctx := startBroker(t, natstest.Config{JetStream: true}), t.Context()
	dialer := &deadPlacement{}
	nc, r := connectWith(t, b.URL(), guard.Config{Heartbeat: never}, nats.SetCustomDialer(dialer))
	unanswered := testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync(deadSubject + ".>"))
	js := testenv.MustGet[jetstream.JetStream](t)(jetstream.New(nc))
	testenv.MustGet[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Storage: jetstream.MemoryStorage}))

	consumer, err := js.OrderedConsumer(ctx, "ORDERS", jetstream.OrderedConsumerConfig{})
	testenv.Must(t, err)
	got := make(chan string, 10)
	stop := read(consumer, func(m jetstream.Msg) { got <- string(m.Data()) })
	publishAndExpect := func(data string) {
		testenv.MustGet[*jetstream.PubAck](t)(js.Publish(ctx, "ORDERS", []byte(data)))
		if first := testenv.Await(t, "the message "+data, got); first != data {
			t.Errorf("received %q, want %q", first, data)
		}
	}
	publishAndExpect("before")

	dialer.isOn.Store(true)
	b.Reset(t)
	r.await(connection.EventResumed, 1)
	testenv.MustGet[*nats.Msg](t)(unanswered.NextMsg(patience))
	publishAndExpect("after")
	stop()
}
