package conformance

import (
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// leafLog collects the log of a broker.
type leafLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *leafLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *leafLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// await waits until the log has text n times.
func (l *leafLog) await(t testing.TB, text string, n int) {
	t.Helper()
	if !testenv.Poll(func() bool { return strings.Count(l.String(), text) >= n }) {
		t.Fatalf("the log does not have %q %d times:\n%s", text, n, l)
	}
}

// leafConfig is like configOf, with monitoring, and with a detection time that suits a slow machine.
func leafConfig(t testing.TB, text string) broker.Config {
	cfg := configOf(t, text)
	cfg.MonitorHost, cfg.MonitorPort = "127.0.0.1", broker.RandomPort
	for i := range cfg.LeafRemotes {
		cfg.LeafRemotes[i].DetectionTime = patience
	}
	return cfg
}

func startLeaf(t testing.TB, cfg broker.Config) (*broker.Broker, *leafLog) {
	log := new(leafLog)
	cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	return start(t, cfg), log
}

// leafPair has a client on each side of a leaf connection.
type leafPair struct {
	t         testing.TB
	leaf, hub *nats.Conn
}

func dialURL(t testing.TB, url string) *nats.Conn {
	t.Helper()
	nc, err := natsclient.Connect(url)
	testenv.Must(t, err)
	t.Cleanup(nc.Close)
	return nc
}

// newLeafPair connects two clients, and waits until they can reach each other.
func newLeafPair(t testing.TB, leafURL, hubURL string) leafPair {
	t.Helper()
	p := leafPair{t, dialURL(t, leafURL), dialURL(t, hubURL)}
	for subject, nc := range map[string]*nats.Conn{"sync.leaf": p.leaf, "sync.hub": p.hub} {
		_, err := nc.Subscribe(subject, func(m *nats.Msg) { _ = m.RespondMsg(&nats.Msg{Header: m.Header, Data: m.Data}) })
		testenv.Must(t, err)
	}
	p.sync()
	return p
}

// sync returns when each side has handled what the other side's client has sent.
func (p leafPair) sync() {
	p.t.Helper()
	if !testenv.Poll(func() bool {
		_, err := p.leaf.Request("sync.hub", nil, patience)
		if err == nil {
			_, err = p.hub.Request("sync.leaf", nil, patience)
		}
		return err == nil
	}) {
		p.t.Fatal("the clients cannot reach each other")
	}
}

func (p leafPair) subscribe(nc *nats.Conn, subject, queue string) *nats.Subscription {
	p.t.Helper()
	sub, err := nc.QueueSubscribeSync(subject, queue)
	testenv.Must(p.t, err)
	return sub
}

// expect publishes to the subjects, and checks how many messages each subscription gets.
func (p leafPair) expect(from *nats.Conn, subjects string, subs []*nats.Subscription, want ...int) {
	p.t.Helper()
	p.sync()
	for subject := range strings.FieldsSeq(subjects) {
		testenv.Must(p.t, from.Publish(subject, []byte("payload")))
	}
	p.sync()
	testenv.Must(p.t, from.FlushTimeout(patience)) // the other server's reply can overtake a client's messages to itself
	got := make([]int, len(subs))
	for i, sub := range subs {
		got[i], _, _ = sub.Pending()
		for range got[i] {
			_, err := sub.NextMsg(patience)
			testenv.Must(p.t, err)
		}
	}
	if !slices.Equal(got, want) {
		p.t.Errorf("%s: the subscriptions got %v messages, want %v", subjects, got, want)
	}
}

func (p leafPair) expectNoResponders(from *nats.Conn, subject string) {
	p.t.Helper()
	p.sync()
	if _, err := from.Request(subject, nil, patience); err != nats.ErrNoResponders {
		p.t.Errorf("request to %s: %v, want no responders", subject, err)
	}
}

func streamsOf(t *testing.T, nc *nats.Conn, domain string) nats.JetStreamContext {
	js, err := nc.JetStream(nats.Domain(domain), nats.MaxWait(patience))
	testenv.Must(t, err)
	return js
}
