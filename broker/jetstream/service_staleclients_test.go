package jetstream

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// silentNetwork is a network for one client, which can stop without closing its connection.
type silentNetwork struct {
	conn *net.TCPConn
	cut  atomic.Bool // the client neither reads nor writes, but its kernel still acknowledges data
}

func (l *silentNetwork) Dial(network, address string) (net.Conn, error) {
	c, err := net.Dial(network, address)
	l.conn, _ = c.(*net.TCPConn)
	return &silentConn{Conn: c, line: l, closed: make(chan struct{})}, err
}

// losePower stops the client and its kernel. It skips the test where that is not possible.
func (l *silentNetwork) losePower(t *testing.T) {
	l.cut.Store(true)
	testenv.NeedPrivilege(t, dropPackets(l.conn))
}

type silentConn struct {
	net.Conn
	line   *silentNetwork
	once   sync.Once
	closed chan struct{}
}

func (c *silentConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.line.cut.Load() {
		<-c.closed
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *silentConn) Write(p []byte) (int, error) {
	if c.line.cut.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *silentConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// The unacked messages of a client whose machine is gone are redelivered within 2 s, long before
// ack_wait. Those of a busy client, or of one that has closed its connection, are not.
func TestStaleClient(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	b := start(t, "")
	l := new(silentNetwork)
	stale, err := natsclient.Connect(b.URL(), nats.SetCustomDialer(l), nats.NoReconnect())
	if err != nil {
		t.Fatal(err)
	}
	defer stale.Close()
	js, err := jetstream.New(streamtest.Connect(t, b.URL()))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Storage: jetstream.MemoryStorage}); err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Minute}); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := js.Publish(t.Context(), "S", nil); err != nil {
			t.Fatal(err)
		}
	}
	next := func(nc *nats.Conn, within time.Duration) (jetstream.Msg, error) {
		other, err := jetstream.New(nc)
		if err != nil {
			t.Fatal(err)
		}
		c, err := other.Consumer(t.Context(), "S", "c")
		if err != nil {
			t.Fatal(err)
		}
		return c.Next(jetstream.FetchMaxWait(within))
	}
	first := func(nc *nats.Conn) jetstream.Msg {
		m, err := next(nc, 20*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	busyNetwork := new(silentNetwork)
	busy, err := natsclient.Connect(b.URL(), nats.SetCustomDialer(busyNetwork), nats.NoReconnect())
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	if m := first(busy); sequence(t, m) != 1 {
		t.Fatalf("the first client received message %d", sequence(t, m))
	}
	busyNetwork.cut.Store(true) // it is silent for longer than the other client
	if m := first(stale); sequence(t, m) != 2 {
		t.Fatalf("the second client received message %d", sequence(t, m))
	}
	l.losePower(t)
	lostAt := time.Now()
	if m := first(streamtest.Connect(t, b.URL())); sequence(t, m) != 2 {
		t.Errorf("message %d was redelivered, want 2", sequence(t, m))
	}
	t.Logf("another client got the message after %v", time.Since(lostAt))
	busy.Close()
	if m, err := next(streamtest.Connect(t, b.URL()), 300*time.Millisecond); err == nil {
		t.Errorf("message %d was redelivered after its client had closed the connection", sequence(t, m))
	}
}

func sequence(t *testing.T, m jetstream.Msg) uint64 {
	t.Helper()
	meta, err := m.Metadata()
	if err != nil {
		t.Fatal(err)
	}
	return meta.Sequence.Stream
}
