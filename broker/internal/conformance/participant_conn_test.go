package conformance

import (
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/internal/service"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
)

func TestLimitsOfClientsDoNotApplyToStreams(t *testing.T) {
	dir := t.TempDir()
	config := func() broker.Config {
		return broker.Config{MaxControlLine: 512, MaxSubTokens: 3, Participants: []broker.Participant{jetstream.New(jetstream.Config{Dir: dir})}}
	}
	b := start(t, config())
	nc := dialNATS(t, b)
	js := streamsOf(t, nc, "")
	_, err := js.AddStream(&nats.StreamConfig{Name: "S", Subjects: []string{"s.a.b.*", strings.Repeat("x", 5000)},
		RePublish: &nats.RePublish{Source: "s.a.b.*", Destination: "r.{{wildcard(1)}}"}})
	testenv.Must(t, err)
	republished := leafPair{t: t}.subscribe(nc, "r.*", "")
	subject := "s.a.b." + strings.Repeat("x", 450)
	_, err = js.Publish(subject, nil)
	testenv.Must(t, err)
	_, err = republished.NextMsg(patience)
	testenv.Must(t, err)
	testenv.Must(t, b.Shutdown(t.Context()))

	js = streamsOf(t, dialNATS(t, start(t, config())), "")
	pull, err := js.PullSubscribe("", "c", nats.BindStream("S"))
	testenv.Must(t, err)
	batch, err := pull.Fetch(1, nats.MaxWait(patience))
	testenv.Must(t, err)
	if batch[0].Subject != subject {
		t.Errorf("got the subject %s", batch[0].Subject)
	}
	testenv.Must(t, batch[0].AckSync(nats.AckWait(patience)))
}

// The lines to and from the streams are longer than the one from the leaf node. The ack would be too long for the leaf node.
func TestLongestLineOfALeafNode(t *testing.T) {
	cfg := hubConfig(t, "", "")
	cfg.Participants = []broker.Participant{jetstream.New(jetstream.Config{Domain: "hub"})}
	hub, log := startLeaf(t, cfg)
	name := strings.Repeat("S", 200)
	addStream(t, dialURL(t, hub.URL()), nats.StreamConfig{Name: name, Subjects: []string{"s"}})
	leaf, _ := dialLeafPort(t, hub.LeafAddr().String(), `"name":"edge"`)
	leaf.write("LS+ in.*\r\nLMSG s in." + strings.Repeat("x", 65_500) + " 0\r\n\r\nLMSG s in.short 0\r\n\r\n")
	if lines := leaf.linesUntil(t, `"seq":2`); strings.Count(lines, "LMSG ") != 1 {
		t.Errorf("the leaf node got %d bytes, want only the short ack", len(lines))
	}
	log.await(t, "too long for a leaf connection", 1)
}

// silenceWatcher is a participant that has a connection to the global account.
type silenceWatcher struct {
	account service.Account
	silent  chan uint64
}

func (w *silenceWatcher) Join(a service.Access) error {
	w.account = a.Connect(broker.GlobalAccount, func() {})
	return nil
}

func (w *silenceWatcher) Leave()                     { w.account.Close() }
func (w *silenceWatcher) ClientSilent(client uint64) { w.silent <- client }

// A consumer waits for the ID of its inbox's subscriber.
func TestParticipantLearnsOfAStaleLeafNode(t *testing.T) {
	w, cfg := &silenceWatcher{silent: make(chan uint64, 1)}, hubConfig(t, "", "")
	cfg.Participants = []broker.Participant{w}
	cfg.LeafPort.DetectionTime, cfg.LeafPort.PausedWait = 100*time.Millisecond, 100*time.Millisecond
	hub, _ := startLeaf(t, cfg)
	leaf, _ := dialLeafPort(t, hub.LeafAddr().String(), `"name":"edge"`)
	var reader uint64
	testenv.Eventually(t, "the leaf node's subscription, or its close", func() bool {
		_, _ = leaf.Conn.Write([]byte("LS+ inbox\r\n")) // fails if a busy machine has made it stale already
		reader = w.account.Subscriber([]byte("inbox"), false)
		return reader != 0 || len(w.silent) > 0
	})
	if closed := testenv.Await(t, "the close", w.silent); closed != reader && reader != 0 {
		t.Errorf("client %d is reported, want %d", closed, reader)
	}
}

// nats-server's kernel would hold this much for the client. So the client's consumers must wait for it.
func TestParticipantLearnsOfACloseForTheWriteDeadline(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only on Linux does the broker limit the unsent data in the kernel")
	}
	w := &silenceWatcher{silent: make(chan uint64, 1)}
	b := start(t, broker.Config{Participants: []broker.Participant{w}, WriteDeadline: 100 * time.Millisecond, PingInterval: time.Hour})
	socket := testenv.MustGet[net.Conn](t)(net.Dial("tcp", b.Addr().String()))
	defer socket.Close()
	testenv.Must(t, socket.(*net.TCPConn).SetReadBuffer(4096))
	reader := newRaw(t, socket)
	reader.write("CONNECT " + quiet + "\r\nSUB prices 1\r\nPING\r\n")
	reader.linesUntil(t, "PONG")
	id := w.account.Subscriber([]byte("prices"), false)

	nc := dialNATS(t, b)
	for range 35 {
		testenv.Must(t, nc.Publish("prices", make([]byte, 100_000)))
	}
	if closed := testenv.Await(t, "the close", w.silent); closed != id {
		t.Errorf("client %d is reported, want %d", closed, id)
	}
}

func TestOwnersOfAnInboxAreNotItsObservers(t *testing.T) {
	w := new(silenceWatcher)
	b := start(t, broker.Config{Participants: []broker.Participant{w}})
	var want []uint64
	for _, subject := range []string{"jobs.new", "jobs.new", ">"} {
		nc := dialNATS(t, b)
		leafPair{t: t}.subscribeNow(nc, subject, "q")
		want = append(want, testenv.MustGet[uint64](t)(nc.GetClientID()))
	}
	owners := w.account.(service.OwnerFinder).AppendOwners(nil, []byte("jobs.new"))
	slices.Sort(owners)
	if !slices.Equal(owners, want[:2]) {
		t.Errorf("the owners are %v, want %v", owners, want[:2])
	}
}
