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
// that name get no answer. It does that for the first name after isOn was set.
type deadPlacement struct {
	isOn    atomic.Bool
	subject []byte // of the requests without an answer; guarded by nats.go's lock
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
	if at := bytes.Index(b, []byte("$JS.API.CONSUMER.CREATE.")); at >= 0 && c.subject == nil && c.isOn.Load() {
		c.subject, _, _ = bytes.Cut(bytes.Clone(b[at:]), []byte(" "))
	}
	if c.subject != nil {
		b = bytes.ReplaceAll(b, c.subject, append([]byte(deadSubject), c.subject[len(deadSubject):]...))
	}
	return c.Conn.Write(b)
}

// After a reconnect, nats.go creates an ordered consumer again. If the cluster assigns it to the dead server, only
// MaxResetAttempts makes nats.go try another name.
func TestOrderedConsumerOnDeadServer(t *testing.T) {
	testenv.NeedAll(t) // nats.go waits 10 s for the answer, and holds a lock that would stop virtual time
	t.Parallel()
	b, ctx := startBroker(t, natstest.Config{JetStream: true}), t.Context()
	dialer := &deadPlacement{}
	nc, r := connectWith(t, b.URL(), guard.Config{Heartbeat: never}, nats.SetCustomDialer(dialer))
	unanswered := testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync(deadSubject + ".>"))
	js := testenv.MustGet[jetstream.JetStream](t)(jetstream.New(nc))
	testenv.MustGet[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Storage: jetstream.MemoryStorage}))

	consumer, err := js.OrderedConsumer(ctx, "ORDERS", jetstream.OrderedConsumerConfig{
		MaxResetAttempts: 1, // each attempt gets a new name
	})
	testenv.Must(t, err)
	got := make(chan string, 10)
	running := testenv.MustGet[jetstream.ConsumeContext](t)(consumer.Consume(func(m jetstream.Msg) { got <- string(m.Data()) },
		guard.ConsumeErrHandler(nc, nil)))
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
	running.Stop()
}
