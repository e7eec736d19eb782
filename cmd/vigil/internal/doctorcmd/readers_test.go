//go:build slow

package doctorcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/doctor"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// These tests have programs that read streams, and logins that may do little.

func withStreams(t *testing.T, domain string) string {
	return fmt.Sprintf("jetstream {store_dir: %q, domain: %q}\n", t.TempDir(), domain)
}

func addStream(t *testing.T, nc *nats.Conn, config jetstream.StreamConfig) (jetstream.JetStream, jetstream.Stream) {
	t.Helper()
	js := testenv.MustGet[jetstream.JetStream](t)(jetstream.New(nc, jetstream.WithDefaultTimeout(testenv.Patience)))
	config.Storage = jetstream.MemoryStorage
	return js, testenv.MustGet[jetstream.Stream](t)(js.CreateStream(t.Context(), config))
}

func addConsumer(t *testing.T, s jetstream.Stream, filter string) jetstream.Consumer {
	t.Helper()
	return testenv.MustGet[jetstream.Consumer](t)(s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "billing", FilterSubject: filter}))
}

func awaitStatus(t *testing.T, subject, flags string, status doctor.Level, text string) {
	t.Helper()
	awaitReport(t, subject, flags, text, func(r doctor.Report) bool { return r.Status == status && strings.Contains(r.Text(), text) })
}

func TestReaderNeedsNoPermissionForTheSubject(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", withStreams(t, "")+accounts(`
		{user: reader, password: p, permissions: {publish: ["$JS.API.CONSUMER.>", "$JS.ACK.>", "$SYS.REQ.USER.INFO"], subscribe: ["_INBOX.>"]}}
		{user: plain, password: p, permissions: {publish: ["$SYS.REQ.>"], subscribe: ["_INBOX.>"]}}`, "jetstream: enabled"))
	_, orders := addStream(t, login(t, s, "app"), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
	addConsumer(t, orders, "")
	expect(t, "orders.new", as("reader", s), unknown, "a reader of a stream does not need it")
	expect(t, "orders.new", as("reader", s)+monitor(s), unknown, "a reader of a stream does not need it")
	expect(t, "orders.new", as("plain", s)+monitor(s), critical, "has no permission to subscribe")
}

func TestReaderOfARenamedSubject(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", withStreams(t, "")+accounts("", "jetstream: enabled"))
	js, orders := addStream(t, login(t, s, "app"), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"in.*"},
		SubjectTransform: &jetstream.SubjectTransformConfig{Source: "in.*", Destination: "orders.{{wildcard(1)}}"}})
	logins := []string{as("app", s), as("sys", s), monitor(s)}
	for _, flags := range logins {
		expect(t, "orders.new", flags, critical, "there are no subscribers")
	}
	consumer := addConsumer(t, orders, "orders.>")
	for _, flags := range logins {
		expect(t, "orders.new", flags, unknown, "none has arrived")
	}
	testenv.MustGet[*jetstream.PubAck](t)(js.Publish(t.Context(), "in.new", nil))
	testenv.Must(t, testenv.MustGet[jetstream.Msg](t)(consumer.Next()).DoubleAck(t.Context()))
	for _, flags := range logins {
		expect(t, "orders.new", flags, ok, "gives this subject to messages that have another one")
		expect(t, "prices.new", flags, critical, "there are no subscribers")
	}
}

func TestMappingWithWeightsIntoAStream(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", withStreams(t, "")+accounts("", `jetstream: enabled
		mappings {jobs: [{destination: jobs.a, weight: 50%}, {destination: jobs.b, weight: 50%}]}`))
	_, jobs := addStream(t, login(t, s, "app"), jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs.*"}})
	addConsumer(t, jobs, "")
	expect(t, "jobs", monitor(s), ok, "stream JOBS stores the messages")
}

func startDomains(t *testing.T, inHub, inLeaf string) (hub, leaf *server.Server) {
	address, inAccount := freeAddress(t), "jetstream: enabled"
	hub = startServer(t, "hub", inHub+accounts("", inAccount)+fmt.Sprintf("leafnodes {listen: %q}", address))
	if inLeaf == "" {
		inAccount = ""
	}
	leaf = startServer(t, "edge", inLeaf+accounts("", inAccount)+fmt.Sprintf(`leafnodes {remotes: [{url: "nats://app:p@%s", account: APP}]}`, address))
	testenv.Eventually(t, "the leaf connection", func() bool { return hub.NumLeafNodes() > 0 && leaf.NumLeafNodes() > 0 })
	return hub, leaf
}

func TestStoppedReaderOfAFarMirror(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.11", "traces")
	for filter, withoutOrigin := range map[string]doctor.Level{"orders.>": warning, ">": unknown, "": unknown} {
		hub, leaf := startDomains(t, withStreams(t, "hub"), withStreams(t, "edge"))
		js, _ := addStream(t, login(t, hub, "app"), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
		_, mirror := addStream(t, login(t, leaf, "app"), jetstream.StreamConfig{Name: "COPY", Mirror: &jetstream.StreamSource{Name: "ORDERS", Domain: "hub"}})
		addConsumer(t, mirror, filter)
		testenv.MustGet[*jetstream.PubAck](t)(js.Publish(t.Context(), "orders.new", nil))
		const stopped = "has 1 message to deliver, but no program requests them (the server does not name its reader)"
		awaitStatus(t, "orders.new", monitor(hub, leaf), warning, stopped)
		awaitStatus(t, "orders.new", as("app", leaf), withoutOrigin, stopped)
		awaitStatus(t, "prices", as("app", leaf), critical, "there are no subscribers")
		awaitStatus(t, "prices", monitor(leaf), critical, "there are no subscribers")
		subscribe(t, login(t, leaf, "app"), "chat")
		awaitCure(t, "chat", as("app", leaf))
		awaitCure(t, "chat", monitor(leaf))
	}
}

func TestFarCopyProvesNoOtherSubject(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.11", "traces")
	hub, leaf := startDomains(t, withStreams(t, "hub"), withStreams(t, "edge"))
	js, _ := addStream(t, login(t, leaf, "app"), jetstream.StreamConfig{Name: "EU", Subjects: []string{"orders.eu.>"}})
	_, all := addStream(t, login(t, hub, "app"), jetstream.StreamConfig{Name: "ALL", Sources: []*jetstream.StreamSource{{Name: "EU", Domain: "edge"}}})
	testenv.MustGet[*jetstream.PubAck](t)(js.Publish(t.Context(), "orders.eu.new", nil))
	first := testenv.MustGet[jetstream.Msg](t)(addConsumer(t, all, "orders.>").Next(jetstream.FetchMaxWait(testenv.Patience)))
	testenv.Must(t, first.DoubleAck(t.Context()))
	awaitStatus(t, "orders.us.new", monitor(hub), unknown, "cannot see whether its origin")

	_, prices := addStream(t, login(t, hub, "app"), jetstream.StreamConfig{Name: "PRICES", Subjects: []string{"prices"}})
	addConsumer(t, prices, "")
	if r := watch(t, "prices", monitor(hub))(); r.Status != ok || strings.Contains(r.Text(), "ALL") {
		t.Errorf("the far copy concerns another stream's subject:\n%s", r.Text())
	}
}

func TestRefusedSubscriberBesideAReader(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", withStreams(t, "")+accounts(`{user: both, password: p, permissions: {subscribe: ["_INBOX.>"]}}`, "jetstream: enabled"))
	addStream(t, login(t, s, "app"), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
	js := testenv.MustGet[nats.JetStreamContext](t)(login(t, s, "both").JetStream(nats.MaxWait(testenv.Patience)))
	testenv.MustGet[*nats.Subscription](t)(js.SubscribeSync("orders.>"))
	awaitStatus(t, "orders.new", as("both", s)+monitor(s), ok, "a reader of a stream does not need it")
	addStream(t, login(t, s, "app"), jetstream.StreamConfig{Name: "PRICES", Subjects: []string{"prices"}})
	other := testenv.MustGet[nats.JetStreamContext](t)(login(t, s, "both").JetStream(nats.MaxWait(testenv.Patience)))
	testenv.MustGet[*nats.Subscription](t)(other.SubscribeSync("prices"))
	awaitStatus(t, "orders.new", as("both", s)+monitor(s), unknown, "a reader of a stream does not need it")
}

func TestLoggerAtALeafNodeWithoutJetStream(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.15", "a list of all clients that includes the leaf connections")
	for _, domain := range []string{"", "hub"} {
		t.Run("domain "+domain, func(t *testing.T) {
			t.Parallel()
			hub, leaf := startDomains(t, withStreams(t, domain), "")
			nc := login(t, leaf, "app")
			awaitInterest(t, hub, leaf, nc, "orders.new")
			testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync(">"))
			testenv.Must(t, nc.FlushTimeout(testenv.Patience))
			for _, subject := range []string{"orders.new", ""} {
				src := connectDoctor(t, subject, as("app", leaf)+" --timeout 3s") // the doctor waits for the requests that the logger gets
				awaitOK(t, src)
			}
		})
	}
}

func TestRefusedRequestNamesItsPermission(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", withStreams(t, "")+accounts(`
		{user: nolist, password: p, permissions: {publish: {deny: ["$SYS.REQ.SERVER.>"]}}}
		{user: nostreams, password: p, permissions: {publish: {deny: ["$JS.>"]}}}
		{user: noinfo, password: p, permissions: {publish: {deny: ["$SYS.REQ.USER.INFO"]}}}
		{user: noinbox, password: p, permissions: {subscribe: {deny: ["_INBOX.>"]}}}`, "jetstream: enabled"))
	subscribe(t, login(t, s, "app"), "orders.new")
	for user, remedy := range map[string]string{
		"nolist":    "allow this login to publish to $SYS.REQ.SERVER.PING.CONNZ",
		"nostreams": "allow this login to publish to $JS.API.STREAM.LIST",
		"noinfo":    "allow this login to publish to $SYS.REQ.USER.INFO",
		"noinbox":   "pass --inbox-prefix",
	} {
		r := watch(t, "orders.new", as(user, s))()
		if text := r.Text(); r.Status != unknown || !strings.Contains(text, remedy) || strings.Contains(text, "--timeout") || strings.Contains(text, "Config.") {
			t.Errorf("%s: want only %q in:\n%s", user, remedy, text)
		}
	}
}
