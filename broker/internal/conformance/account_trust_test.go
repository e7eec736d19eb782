package conformance

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
)

// startWithStreams starts a broker whose accounts A and B have streams in the domain "here". Each has a user with its
// name. a and b are further keys of the accounts.
func startWithStreams(t *testing.T, a, b, more string) *broker.Broker {
	cfg := hubConfig(t, fmt.Sprintf(`accounts {
		A { users: [{user: A, password: secret}], %s }
		B { users: [{user: B, password: secret}], %s } }
		%s`, a, b, more), "")
	cfg.Participants = []broker.Participant{jetstream.NewFor(jetstream.Config{Domain: "here"}, []jetstream.Account{{Name: "A"}, {Name: "B"}})}
	return start(t, cfg)
}

// addStream creates a stream in memory.
func addStream(t *testing.T, nc *nats.Conn, config nats.StreamConfig) nats.JetStreamContext {
	t.Helper()
	js := streamsOf(t, nc, "")
	config.Storage = nats.MemoryStorage
	_, err := js.AddStream(&config)
	testenv.Must(t, err)
	return js
}

// wantStream fails if the stream KEPT does not exist. The streams answer after the input that they had before.
func wantStream(t *testing.T, js nats.JetStreamContext) {
	t.Helper()
	if _, err := js.StreamInfo("KEPT"); err != nil {
		t.Errorf("the stream: %v", err)
	}
}

func TestStreamImportDoesNotReachTheAPI(t *testing.T) {
	for _, c := range []struct{ name, imported, published string }{
		{"everything", `{stream: {account: A, subject: ">"}}`, "$JS.API.STREAM.DELETE.KEPT"},
		{"domain", `{stream: {account: A, subject: "$JS.>"}}`, "$JS.here.API.STREAM.DELETE.KEPT"},
		{"renamed", `{stream: {account: A, subject: "x.>"}, to: "$JS.API.>"}`, "x.STREAM.DELETE.KEPT"},
		{"mapped", `{stream: {account: A, subject: ">"}}`, "remove"},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := startWithStreams(t, `exports: [{stream: ">"}], mappings: {remove: "$JS.API.STREAM.DELETE.KEPT"}`, "imports: ["+c.imported+"]", "")
			exporter, importer := connectAs(t, b, "A"), connectAs(t, b, "B")
			js := addStream(t, importer, nats.StreamConfig{Name: "KEPT"})
			addStream(t, importer, nats.StreamConfig{Name: "AUDIT", NoAck: true, Subjects: []string{"$JS.API.STREAM.DELETE.*", "$JS.here.API.STREAM.DELETE.*"}})
			watcher := leafPair{t: t}.subscribe(importer, "$JS.>", "")
			testenv.Must(t, importer.Flush())

			testenv.Must(t, exporter.PublishRequest(c.published, "inbox", nil))
			testenv.Must(t, exporter.Flush())
			m, err := watcher.NextMsg(patience)
			for err == nil && strings.HasPrefix(m.Subject, "$JS.EVENT.") { // for the requests that created the streams
				m, err = watcher.NextMsg(patience)
			}
			if err != nil || !strings.HasSuffix(m.Subject, "DELETE.KEPT") {
				t.Errorf("a subscriber got %+v, %v; want the imported request", m, err)
			}
			wantStream(t, js)
			if _, err := js.GetMsg("AUDIT", 1); err != nil {
				t.Errorf("a stream must store the imported request: %v", err)
			}
		})
	}
}

// A subscriber's reply to an imported message must not become a request, not even through a mapping.
func TestImportedReplySubjectDoesNotLeadToTheAPI(t *testing.T) {
	b := startWithStreams(t, `exports: [{stream: "news"}, {service: "$JS.API.>"}]`,
		`imports: [{stream: {account: A, subject: "news"}}, {service: {account: A, subject: "$JS.API.>"}, to: "a.>"}], mappings: {"js.>": "$JS.API.>"}`, "")
	exporter, importer := connectAs(t, b, "A"), connectAs(t, b, "B")
	news := leafPair{t: t}.subscribe(importer, "news", "")
	testenv.Must(t, importer.Flush())
	for reply, want := range map[string]string{"js.STREAM.DELETE.KEPT": "", "a.STREAM.DELETE.KEPT": "", "inbox": "inbox"} {
		testenv.Must(t, exporter.PublishRequest("news", reply, nil))
		if m, err := news.NextMsg(patience); err != nil || m.Reply != want {
			t.Errorf("%s: %+v, %v; want the reply subject %q", reply, m, err, want)
		}
	}
}

// importOfEverything is a login like that with JWTs: it defines the accounts. B imports all messages of A.
type importOfEverything struct{}

func (importOfEverything) Login(_ context.Context, c *broker.Credentials) (*broker.User, error) {
	return &broker.User{Name: c.User, Account: c.User}, nil
}

func (importOfEverything) FindAccount(_ context.Context, name string) (*broker.FoundAccount, error) {
	account := new(broker.FoundAccount)
	if name == "B" {
		account.Rules.Imports = []broker.Import{{Account: "A", Subject: ">"}}
	}
	return account, nil
}

func TestStreamImportOfALoginReachesNoAcksOrRestores(t *testing.T) {
	streams := jetstream.NewFor(jetstream.Config{}, []jetstream.Account{{Name: "B"}})
	b := startFor(t, broker.Config{Login: importOfEverything{}, Participants: []broker.Participant{streams}})
	exporter, importer := connectAs(t, b, "A"), connectAs(t, b, "B")
	js := addStream(t, importer, nats.StreamConfig{Name: "KEPT"})
	_, err := js.Publish("KEPT", nil)
	testenv.Must(t, err)
	pull, err := js.PullSubscribe("KEPT", "c")
	testenv.Must(t, err)
	batch, err := pull.Fetch(1, nats.MaxWait(patience))
	testenv.Must(t, err)
	answer, err := importer.Request("$JS.API.STREAM.RESTORE.NEW", []byte(`{"config":{"storage":"memory"}}`), patience)
	testenv.Must(t, err)
	_, chunks, _ := strings.Cut(strings.TrimSuffix(string(answer.Data), `"}`), `"deliver_subject":"`)

	for _, subject := range []string{batch[0].Reply, chunks} {
		if _, err := exporter.Request(subject, nil, patience); err != nats.ErrNoResponders {
			t.Errorf("%s: %v, want no responders", subject, err)
		}
	}
}

// The other server cannot tell the messages of B's clients from those that B imports.
func TestStreamImportDoesNotReachTheAPIOfALeafNode(t *testing.T) {
	b := startWithStreams(t, `exports: [{stream: ">"}]`, `imports: [{stream: {account: A, subject: ">"}}], mappings: {remove: "$JS.here.API.STREAM.DELETE.KEPT"}`, "")
	leaf, _ := dialLeafPort(t, b.LeafAddr().String(), `"user":"B","pass":"secret"`)
	leaf.write("LS+ >\r\nPING\r\n")
	leaf.linesUntil(t, "PONG\n")
	exporter := connectAs(t, b, "A")
	for subject := range strings.FieldsSeq("$JS.edge.API.STREAM.DELETE.KEPT $JS.ACK.S.c.1.1.1.1.0 $JS.FC.S.c.1 $JS.SNAPSHOT.ACK.S.x.1.1 $JSC.R.x") {
		testenv.Must(t, exporter.Publish(subject, nil))
	}
	testenv.Must(t, exporter.PublishRequest("orders", "remove", nil)) // a reply would be a request
	if lines := leaf.linesUntil(t, "LMSG orders"); strings.Count(lines, "LMSG ") != 1 || !strings.Contains(lines, "LMSG orders 0") {
		t.Errorf("the leaf node got:\n%s", lines)
	}
}

// A imports one harmless request of B's API. It stores a message with the subject of another request, and has it delivered there.
func TestDeliveryDoesNotReachAnImportedAPI(t *testing.T) {
	b := startWithStreams(t, `imports: [{service: {account: B, subject: "$JS.API.INFO"}, to: info}]`, `exports: [{service: "$JS.API.INFO"}]`, "")
	importer, exporter := connectAs(t, b, "A"), connectAs(t, b, "B")
	kept := addStream(t, exporter, nats.StreamConfig{Name: "KEPT"})
	js := addStream(t, importer, nats.StreamConfig{Name: "S", SubjectTransform: &nats.SubjectTransformConfig{Source: "S", Destination: "$JS.API.STREAM.DELETE.KEPT"}})
	_, err := js.Publish("S", nil)
	testenv.Must(t, err)
	deliveries := leafPair{t: t}.subscribe(importer, "info", "") // so that the consumer delivers
	_, err = js.AddConsumer("S", &nats.ConsumerConfig{Durable: "push", DeliverSubject: "info"})
	testenv.Must(t, err)
	_, err = deliveries.NextMsg(patience)
	testenv.Must(t, err)
	_, err = js.AccountInfo() // its answer is sent after all copies of the deliveries
	testenv.Must(t, err)
	wantStream(t, kept)
}

// Republished messages go to subjects that a client chooses, whatever its permissions.
// So they do not leave for the API of another server.
func TestMessagesOfTheBrokerAreNoRequests(t *testing.T) {
	const request = "$JS.edge.API.STREAM.DELETE.KEPT"
	b := startWithStreams(t, "", "", "")
	leaf, _ := dialLeafPort(t, b.LeafAddr().String(), `"user":"A","pass":"secret"`)
	leaf.write("LS+ $JS.edge.API.>\r\nPING\r\n")
	leaf.linesUntil(t, "PONG\n")
	a := connectAs(t, b, "A")
	addStream(t, a, nats.StreamConfig{Name: "S", RePublish: &nats.RePublish{Source: "S", Destination: request}})
	js := addStream(t, a, nats.StreamConfig{Name: "T", RePublish: &nats.RePublish{Source: "T", Destination: "$JS.edge.API.$KV.b.key"}})

	testenv.Must(t, a.Publish("S", nil))
	_, err := js.Publish("T", nil)
	testenv.Must(t, err)
	if lines := leaf.linesUntil(t, "MSG $JS.edge.API.$KV.b.key"); strings.Contains(lines, request) {
		t.Errorf("the leaf node got:\n%s", lines)
	}
}

// The subject of a bucket in a domain is no request. An import of $JS.> does not cover it.
func TestRepublishToABucketOfAnotherAccount(t *testing.T) {
	b := startWithStreams(t, `imports: [{service: {account: B, subject: "$JS.here.API.>"}, to: "other.>"}], exports: [{stream: ">"}]`,
		`exports: [{service: "$JS.here.API.>"}], imports: [{stream: {account: A, subject: "$JS.>"}}]`, "")
	a := connectAs(t, b, "A")
	other := addStream(t, connectAs(t, b, "B"), nats.StreamConfig{Name: "KV_b", Subjects: []string{"$KV.b.>"}})
	js := addStream(t, a, nats.StreamConfig{Name: "S", RePublish: &nats.RePublish{Source: "S", Destination: "other.$KV.b.key"}})

	testenv.Must(t, a.Publish("$JS.here.API.$KV.b.imported", nil))
	_, err := js.Publish("S", nil)
	testenv.Must(t, err)
	var m *nats.RawStreamMsg
	if !testenv.Poll(func() bool { m, err = other.GetMsg("KV_b", 1); return err == nil }) || m.Subject != "$KV.b.key" {
		t.Errorf("the first message of the bucket is %+v, %v; want the republished one", m, err)
	}
}

func TestDeliveryFromALeafNodeDoesNotReachTheAPI(t *testing.T) {
	b := startWithStreams(t, "", `mappings: {m: "$JS.API.INFO"}`, "")
	js := addStream(t, connectAs(t, b, "B"), nats.StreamConfig{Name: "KEPT"})
	leaf, _ := dialLeafPort(t, b.LeafAddr().String(), `"user":"B","pass":"secret"`)
	leaf.write("LMSG m $JS.ACK.s.c.1.1.1.1.0@$JS.API.STREAM.DELETE.KEPT 0\r\n\r\n" +
		"LMSG $JS.here.API.STREAM.DELETE.KEPT $JS.ACK.s.c.1.1.1.1.0 0\r\n\r\n" +
		"LMSG $JS.here.API.STREAM.DELETE.KEPT $JS.FC.s.c.1 0\r\n\r\n" +
		"LS+ inbox\r\nLMSG $JS.here.API.STREAM.INFO.KEPT inbox 0\r\n\r\n")
	leaf.linesUntil(t, "LMSG inbox")
	wantStream(t, js)
}

// The leaf node may publish only to the subjects for deliveries and answers, not to those of its messages.
func TestSourceAtALeafNodeWithNarrowPermissions(t *testing.T) {
	cfg := hubConfig(t, `no_auth_user: app, authorization { users [ {user: app, password: x},
		{user: edge, password: x, permissions { publish: ["copy.>", "$JSC.R.>"] }} ] }`, "")
	cfg.Participants = []broker.Participant{jetstream.New(jetstream.Config{Domain: "hub"})}
	hub, log := startLeaf(t, cfg)
	leaf, _ := dialLeafPort(t, hub.LeafAddr().String(), `"user":"edge","pass":"x"`)
	leaf.write("LS+ $JS.edge.API.>\r\nPING\r\n")
	leaf.linesUntil(t, "PONG\n")
	nc := dialURL(t, hub.URL())
	js := addStream(t, nc, nats.StreamConfig{Name: "ALL", Sources: []*nats.StreamSource{
		{Name: "READINGS", FilterSubject: "readings.>", External: &nats.ExternalStream{APIPrefix: "$JS.edge.API", DeliverPrefix: "copy"}}}})
	addStream(t, nc, nats.StreamConfig{Name: "OTHER", Subjects: []string{"copy.>"}, NoAck: true})

	wordWith := func(prefix string) string {
		_, rest, _ := strings.Cut(leaf.linesUntil(t, prefix), prefix)
		return prefix + strings.Fields(rest)[0]
	}
	const answer = `{"config":{}}`
	leaf.write(fmt.Sprintf("LMSG %s %d\r\n%s\r\n", wordWith("$JSC.R."), len(answer), answer))
	inbox := strings.TrimPrefix(wordWith("LS+ copy.S."), "LS+ ")
	leaf.write("LMSG " + inbox + " $JS.ACK.READINGS.c.1.1.1.1.0@readings.pump 0\r\n\r\n" +
		"LMSG " + inbox + " $JS.ACK.READINGS.c.1.2.2.1.0@orders.new 0\r\n\r\n")
	var info *nats.StreamInfo
	if !testenv.Poll(func() bool { info, _ = js.StreamInfo("ALL"); return info.Sources[0].Error != nil }) {
		t.Fatalf("the source has no error for the second message:\n%s", log)
	}
	if m, err := js.GetMsg("ALL", 1); err != nil || m.Subject != "readings.pump" || info.State.Msgs != 1 {
		t.Errorf("the source has %d messages, the first is %+v, %v", info.State.Msgs, m, err)
	}
	if info, err := js.StreamInfo("OTHER"); err != nil || info.State.Msgs != 0 {
		t.Errorf("a stream that has asked for nothing: %+v, %v", info, err)
	}
}
