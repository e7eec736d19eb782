//go:build slow

package conformance

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
)

// streamPair is a leafPair with streams on both sides: the domain "edge" in Vigil, and "hub" in nats-server.
type streamPair struct {
	leafPair
	server testHub
	broker *broker.Broker
	log    *leafLog
}

func newStreamPair(t *testing.T) streamPair {
	hub := startHub(t, fmt.Sprintf("jetstream { domain: hub, store_dir: %q }", t.TempDir()), "")
	cfg := leafConfig(t, hub.remote("", ""))
	cfg.Participants = []broker.Participant{jetstream.New(jetstream.Config{Domain: "edge"})}
	b, log := startLeaf(t, cfg)
	return streamPair{newLeafPair(t, b.URL(), hub.ClientURL()), hub, b, log}
}

func TestLeafStreams(t *testing.T) {
	p := newStreamPair(t)
	for _, side := range []struct {
		domain string
		far    *nats.Conn
	}{{"edge", p.hub}, {"hub", p.leaf}} {
		name, subject := strings.ToUpper(side.domain), side.domain+".stored"
		origin, other := streamsOf(t, side.far, side.domain), streamsOf(t, side.far, "")
		_, err := origin.AddStream(&nats.StreamConfig{Name: name, Subjects: []string{subject}, Storage: nats.MemoryStorage})
		testenv.Must(t, err)
		if _, err := other.StreamInfo(name); err != nats.ErrStreamNotFound {
			t.Errorf("%s without its domain: %v", name, err)
		}
		const stored = 40 // with 100 kB each, flow control must work
		for range stored {
			_, err = origin.Publish(subject, make([]byte, 100_000))
			testenv.Must(t, err)
		}

		// The mirror has the name of its origin, as after a move.
		_, err = other.AddStream(&nats.StreamConfig{Name: name, Storage: nats.MemoryStorage, Mirror: &nats.StreamSource{Name: name, Domain: side.domain}})
		testenv.Must(t, err)
		if !testenv.Poll(func() bool { m, err := other.GetMsg(name, stored); return err == nil && m.Subject == subject }) {
			t.Fatalf("the mirror of %s does not get the last message", name)
		}
		pull, err := origin.PullSubscribe(subject, "worker")
		testenv.Must(t, err)
		batch, err := pull.Fetch(1, nats.MaxWait(patience))
		testenv.Must(t, err)
		if batch[0].Subject != subject {
			t.Errorf("a message of %s has the subject %s", name, batch[0].Subject)
		}
		testenv.Must(t, batch[0].AckSync(nats.AckWait(patience)))
		if info, err := pull.ConsumerInfo(); err != nil || info.AckFloor.Stream != 1 {
			t.Errorf("after the ack: %+v, %v", info, err)
		}
	}

	p.sync()
	leafz, err := p.server.Leafz(&server.LeafzOptions{Subscriptions: true})
	testenv.Must(t, err)
	for subject, want := range map[string]bool{
		"$JS.ACK.EDGE.worker.1.1.1.1.0": true, "$JS.ACK.EDGE.other.1.1.1.1.0": false, "$JS.FC.OTHER.c.1": false, "$JS.API.STREAM.INFO.X": false,
	} {
		announced := slices.ContainsFunc(leafz.Leafs[0].Subs, func(pattern string) bool { return server.SubjectsCollide(pattern, subject) })
		if announced != want {
			t.Errorf("the leaf has announced %s: %v, want %v", subject, announced, want)
		}
	}
}

func TestLeafWarnsOfSubjectsStoredTwice(t *testing.T) {
	p := newStreamPair(t)
	testenv.Must(t, p.broker.Reload(leafConfig(t, "")))
	for nc, subjects := range map[*nats.Conn][]string{p.leaf: {"own", "orders.*"}, p.hub: {"orders.new"}} {
		_, err := streamsOf(t, nc, "").AddStream(&nats.StreamConfig{Name: "ORDERS", Subjects: subjects, Storage: nats.MemoryStorage})
		testenv.Must(t, err)
	}
	testenv.Must(t, p.broker.Reload(leafConfig(t, p.server.remote("", ""))))
	p.log.await(t, "stream=ORDERS subject=orders.* hub_streams=[ORDERS]", 1)
	if strings.Contains(p.log.String(), "subject=own") {
		t.Errorf("a warning for a subject that only the leaf stores:\n%s", p.log)
	}
}

func TestLeafWithDefaultDomain(t *testing.T) {
	eachLeafKind(t, func(t *testing.T, startLeaf func(testing.TB, string) string) {
		hub := startHub(t, fmt.Sprintf("jetstream { domain: hub, store_dir: %q }", t.TempDir()), "")
		p := newLeafPair(t, startLeaf(t, hub.remote("", "")+`default_js_domain { "$G": hub }`), hub.ClientURL())
		js := streamsOf(t, p.leaf, "")
		bucket, err := js.CreateKeyValue(&nats.KeyValueConfig{Bucket: "b", Storage: nats.MemoryStorage})
		testenv.Must(t, err)
		_, err = bucket.PutString("key", "value")
		testenv.Must(t, err)
		if keys, err := bucket.Keys(); err != nil || !slices.Equal(keys, []string{"key"}) {
			t.Errorf("the keys: %q, %v", keys, err)
		}
		objects, err := js.CreateObjectStore(&nats.ObjectStoreConfig{Bucket: "o", Storage: nats.MemoryStorage})
		testenv.Must(t, err)
		p.sync() // the subjects of the new stream
		_, err = objects.PutString("name", "content")
		testenv.Must(t, err)
		if content, err := objects.GetString("name"); content != "content" {
			t.Errorf("the object: %q, %v", content, err)
		}
	})
}

// Acks, flow control and the chunks of a backup have reply subjects below $JS, which only servers may set.
func TestLeafStreamsWithPermissions(t *testing.T) {
	const allowed = `["sync.*", "_INBOX.>", "$JS.*.API.>", "$JSC.R.>", "$JS.S.>", "$JS.ACK.>", "$JS.FC.>", "$JS.SNAPSHOT.>", "stored.*"]`
	const users = `no_auth_user: app, authorization { users [ {user: app, password: x},
		{user: edge, password: x, permissions { publish: ` + allowed + `, subscribe: ` + allowed + ` }} ] }`
	startVigil := func(t *testing.T, cfg broker.Config) *broker.Broker {
		cfg.Participants = []broker.Participant{jetstream.New(jetstream.Config{Domain: "vigil", Dir: t.TempDir()})}
		return start(t, cfg)
	}
	stockStreams := func(t *testing.T) string {
		return fmt.Sprintf("jetstream { domain: stock, store_dir: %q }\n", t.TempDir())
	}
	t.Run("hub", func(t *testing.T) {
		hub := startVigil(t, hubConfig(t, users, ""))
		p := newLeafPair(t, leafKinds["stock"](t, stockStreams(t)+remoteOf(hub, "edge:x@", "")), hub.URL())
		readFarStream(t, p.leaf, p.hub, "vigil")
		readFarStream(t, p.hub, p.leaf, "stock")
	})
	t.Run("leaf", func(t *testing.T) {
		hub := startHub(t, stockStreams(t)+users, "")
		p := newLeafPair(t, startVigil(t, leafConfig(t, hub.remote("edge:x@", ""))).URL(), hub.ClientURL())
		readFarStream(t, p.hub, p.leaf, "vigil")
		readFarStream(t, p.leaf, p.hub, "stock")
	})
}

// readFarStream fills a stream at the server of far, which has the domain. near reads it with a source, a consumer and a backup.
func readFarStream(t *testing.T, near, far *nats.Conn, domain string) {
	const stored, size = 100, 100_000 // more than the windows of flow control and backups
	origin, subject := streamsOf(t, far, ""), "stored."+domain
	_, err := origin.AddStream(&nats.StreamConfig{Name: domain, Subjects: []string{subject}})
	testenv.Must(t, err)
	payload := make([]byte, size)
	for range stored {
		rand.Read(payload) // a backup is compressed
		_, err = origin.Publish(subject, payload)
		testenv.Must(t, err)
	}

	own := addStream(t, near, nats.StreamConfig{Name: "copy", Sources: []*nats.StreamSource{{Name: domain, Domain: domain}}})
	if !testenv.Poll(func() bool { _, err := own.GetMsg("copy", stored); return err == nil }) {
		t.Fatalf("the source does not get the last message of %s", domain)
	}

	pull, err := streamsOf(t, near, domain).PullSubscribe(subject, "worker")
	testenv.Must(t, err)
	batch, err := pull.Fetch(1, nats.MaxWait(patience))
	testenv.Must(t, err)
	testenv.Must(t, batch[0].AckSync(nats.AckWait(patience)))

	chunks := subscribeNow(t, near, nats.NewInbox(), "")
	_, err = near.Request("$JS."+domain+".API.STREAM.SNAPSHOT."+domain, fmt.Appendf(nil, `{"deliver_subject":%q}`, chunks.Subject), patience)
	testenv.Must(t, err)
	for received := 0; received < stored*size; {
		m, err := chunks.NextMsg(patience)
		if err != nil || len(m.Data) == 0 {
			t.Fatalf("the backup of %s ends after %d bytes: %+v, %v", domain, received, m, err)
		}
		if m.Reply != "" { // nats-server 2.10 needs no ack for the last chunk
			testenv.Must(t, m.Respond(nil))
		}
		received += len(m.Data)
	}
}
