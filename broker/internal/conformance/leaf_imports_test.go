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

// twoAccounts returns the accounts A and B, with the users a and b. B imports from A.
func twoAccounts(imports string) string {
	return fmt.Sprintf(`accounts {
		A { users [{user: a, password: x}], exports [{stream: "jobs.>"}, {service: "help.>"}, {service: "$JS.hub.API.>"}, {service: "$JS.FC.>"}] }
		B { users [{user: b, password: x}], imports [%s] } }`, imports)
}

const importJobs, importHelp = `{stream: {account: A, subject: "jobs.>"}}`, `{service: {account: A, subject: "help.>"}}`

// importingLeafConfig connects each of the accounts to the hub's account with the same name.
func importingLeafConfig(t *testing.T, hub *broker.Broker, imports string, accounts ...string) broker.Config {
	var remotes []string
	for _, name := range accounts {
		remotes = append(remotes, fmt.Sprintf(`{url: "nats://%s:x@%s", account: %s}`, strings.ToLower(name), hub.LeafAddr(), name))
	}
	return leafConfig(t, twoAccounts(imports)+"\nleafnodes { remotes ["+strings.Join(remotes, ",")+"] }")
}

func urlAs(user string, b *broker.Broker) string { return user + ":x@" + b.Addr().String() }

// subscribeNow returns when the subscription's own server has it.
func (p leafPair) subscribeNow(nc *nats.Conn, subject, queue string) *nats.Subscription {
	p.t.Helper()
	sub := p.subscribe(nc, subject, queue)
	testenv.Must(p.t, nc.FlushTimeout(patience))
	return sub
}

func TestStreamReadersBehindALeafAndAnImport(t *testing.T) {
	hubCfg := hubConfig(t, twoAccounts(""), "")
	hubCfg.Participants = []broker.Participant{jetstream.NewFor(jetstream.Config{Domain: "hub"}, []jetstream.Account{{Name: "A"}})}
	hub, _ := startLeaf(t, hubCfg)
	cfg := importingLeafConfig(t, hub, importJobs+`, {service: {account: A, subject: "$JS.FC.>"}},
		{service: {account: A, subject: "$JS.hub.API.>"}, to: "HUB.API.>"}`, "A")
	cfg.Participants = []broker.Participant{jetstream.NewFor(jetstream.Config{Domain: "edge"}, []jetstream.Account{{Name: "B"}})}
	leaf, _ := startLeaf(t, cfg)
	p, app := newLeafPair(t, urlAs("a", leaf), urlAs("a", hub)), dialURL(t, urlAs("b", leaf))
	origin, local := streamsOf(t, p.hub, "hub"), streamsOf(t, app, "edge")
	_, err := origin.AddStream(&nats.StreamConfig{Name: "ORDERS", Storage: nats.MemoryStorage})
	testenv.Must(t, err)
	_, err = origin.Publish("ORDERS", []byte("3 apples"))
	testenv.Must(t, err)

	pushed := p.subscribeNow(app, "jobs.billing", "")
	_, err = origin.AddConsumer("ORDERS", &nats.ConsumerConfig{Durable: "billing", DeliverSubject: "jobs.billing"})
	testenv.Must(t, err)
	_, err = pushed.NextMsg(patience)
	testenv.Must(t, err)

	from := &nats.StreamSource{Name: "ORDERS", External: &nats.ExternalStream{APIPrefix: "HUB.API", DeliverPrefix: "jobs"}}
	for _, c := range []nats.StreamConfig{{Name: "mirror", Mirror: from}, {Name: "source", Sources: []*nats.StreamSource{from}}} {
		c.Storage = nats.MemoryStorage
		_, err = local.AddStream(&c)
		testenv.Must(t, err)
		testenv.Eventually(t, "the order in the "+c.Name, func() bool {
			info, err := local.StreamInfo(c.Name)
			return err == nil && info.State.Msgs == 1
		})
	}
}

// The hub has no import. Each leaf node has a member of the group in its importing account.
func TestQueueGroupBehindTheImportsOfTwoLeafNodes(t *testing.T) {
	hub, _ := startLeaf(t, hubConfig(t, twoAccounts(""), ""))
	publisher := dialURL(t, urlAs("a", hub))
	var subs, ends []*nats.Subscription
	for i := range 2 {
		leaf, _ := startLeaf(t, importingLeafConfig(t, hub, importJobs, "A"))
		worker, p := dialURL(t, urlAs("b", leaf)), leafPair{t: t}
		subs = append(subs, p.subscribeNow(worker, "jobs.new", "q"))
		ends = append(ends, p.subscribeNow(worker, fmt.Sprint("jobs.end.", i), ""))
		testenv.Eventually(t, "a message through the import", func() bool {
			testenv.Must(t, publisher.Publish(ends[i].Subject, nil))
			n, _, _ := ends[i].Pending()
			return n > 0
		})
	}
	for range 100 {
		testenv.Must(t, publisher.Publish("jobs.new", nil))
	}
	var done [2]int
	for i, end := range ends {
		testenv.Must(t, publisher.Publish(end.Subject, []byte("last")))
		for isLast := false; !isLast; {
			isLast = len(testenv.MustGet[*nats.Msg](t)(end.NextMsg(patience)).Data) > 0
		}
		done[i], _, _ = subs[i].Pending()
	}
	if done[0] == 0 || done[1] == 0 || done[0]+done[1] != 100 {
		t.Errorf("the members have got %v of 100 jobs", done)
	}
}

// A group has members on both sides of the leaf connection, and on both sides of the import.
func TestQueueGroupOnBothSidesOfAnImport(t *testing.T) {
	hub, _ := startLeaf(t, hubConfig(t, twoAccounts(""), ""))
	leaf, _ := startLeaf(t, importingLeafConfig(t, hub, importJobs, "A"))
	p := newLeafPair(t, urlAs("a", leaf), urlAs("a", hub))
	worker := dialURL(t, urlAs("b", leaf))
	near, far := p.subscribeNow(worker, "jobs.new", "q"), p.subscribe(p.hub, "jobs.new", "q")
	p.expect(p.hub, "jobs.new", []*nats.Subscription{far}, 1)
	p.expect(p.leaf, "jobs.new", []*nats.Subscription{far}, 0)
	traced := &nats.Msg{Subject: "jobs.new", Header: nats.Header{"Nats-Trace-Dest": {"trace"}}}
	testenv.Must(t, p.leaf.PublishMsg(traced))
	p.expect(p.leaf, "", []*nats.Subscription{far}, 0)
	p.expect(worker, "", []*nats.Subscription{near}, 2)
}

func TestNothingReturnsToTheHubThroughAnImport(t *testing.T) {
	const imports, hint = importJobs + "," + importHelp, "do not return through this import"
	hub, _ := startLeaf(t, hubConfig(t, twoAccounts(imports), ""))
	leaf, log := startLeaf(t, importingLeafConfig(t, hub, imports, "A", "B"))
	a, b := newLeafPair(t, urlAs("a", leaf), urlAs("a", hub)), newLeafPair(t, urlAs("b", leaf), urlAs("b", hub))
	for _, c := range []struct {
		subject  string
		from, to leafPair
	}{{"jobs.new", a, b}, {"help.me", b, a}} {
		sub := c.to.subscribe(c.to.hub, c.subject, "")
		c.from.subscribe(c.from.leaf, c.subject, "") // so the message crosses the connection
		c.to.sync()
		c.from.expect(c.from.hub, c.subject, nil)
		c.to.expect(c.to.hub, "", []*nats.Subscription{sub}, 1)
	}

	log.await(t, hint, 2)
	testenv.Must(t, leaf.Reload(importingLeafConfig(t, hub, imports+`, {stream: {account: A, subject: "jobs.old"}, to: old}`, "A", "B")))
	for _, want := range []string{"subject=jobs.> service=false", "subject=help.> service=true", "subject=jobs.old service=false"} {
		if n := strings.Count(log.String(), "account=B from=A "+want); n != 1 {
			t.Errorf("the log has %q %d times:\n%s", want, n, log)
		}
	}
}

func TestImportWithoutASubscriberAttractsNothing(t *testing.T) {
	hub, _ := startLeaf(t, hubConfig(t, twoAccounts(""), ""))
	leaf, log := startLeaf(t, importingLeafConfig(t, hub, importJobs, "A"))
	p, worker := newLeafPair(t, urlAs("a", leaf), urlAs("a", hub)), dialURL(t, urlAs("b", leaf))
	p.expectNoResponders(p.hub, "jobs.new")

	sub := p.subscribeNow(worker, "jobs.new", "")
	p.expectNoResponders(p.hub, "jobs.other")
	p.expect(p.hub, "jobs.new", nil)
	p.expect(worker, "", []*nats.Subscription{sub}, 1)

	testenv.Must(t, leaf.Reload(importingLeafConfig(t, hub, "", "A")))
	p.expectNoResponders(p.hub, "jobs.new")
	testenv.Must(t, leaf.Reload(importingLeafConfig(t, hub, importJobs, "A")))
	p.expect(p.hub, "jobs.new", nil)
	p.expect(worker, "", []*nats.Subscription{sub}, 1)

	testenv.Must(t, sub.Unsubscribe())
	testenv.Must(t, worker.FlushTimeout(patience))
	p.expectNoResponders(p.hub, "jobs.new")
	if strings.Contains(log.String(), "do not return") {
		t.Errorf("only one account has a connection:\n%s", log)
	}
}

// importByName is a Login for the account B. Only the user "with" gives that account its import.
type importByName struct{}

func (importByName) Login(_ context.Context, c *broker.Credentials) (*broker.User, error) {
	rules := new(broker.AccountRules)
	if c.User == "with" {
		rules.Imports = []broker.Import{{Account: "A", Subject: "jobs.>"}}
	}
	return &broker.User{Name: c.User, Account: "B", AccountRules: rules}, nil
}

// Otherwise the hub would give jobs to a member that no import leads to.
func TestHubLearnsOfTheImportsOfALogin(t *testing.T) {
	hub, _ := startLeaf(t, hubConfig(t, twoAccounts(""), ""))
	cfg := importingLeafConfig(t, hub, "", "A")
	cfg.Login = importByName{}
	leaf, _ := startLeaf(t, cfg)
	p, worker := newLeafPair(t, urlAs("a", leaf), urlAs("a", hub)), dialURL(t, urlAs("with", leaf))
	sub := p.subscribeNow(worker, "jobs.new", "q")
	p.expect(p.hub, "jobs.new", nil)
	p.expect(worker, "", []*nats.Subscription{sub}, 1)
	dialURL(t, urlAs("without", leaf))
	p.expectNoResponders(p.hub, "jobs.new")
}

func TestServiceImportSwapsTokens(t *testing.T) {
	b := start(t, configOf(t, twoAccounts(`{service: {account: A, subject: "help.*.*"}, to: "help.$2.$1"}`)))
	service := dialURL(t, urlAs("a", b))
	_, err := service.Subscribe("help.*.*", func(m *nats.Msg) { _ = m.Respond([]byte(m.Subject)) })
	testenv.Must(t, err)
	testenv.Must(t, service.FlushTimeout(patience))
	answer := testenv.MustGet[*nats.Msg](t)(dialURL(t, urlAs("b", b)).Request("help.eu.apples", nil, patience))
	if got := string(answer.Data); got != "help.apples.eu" {
		t.Errorf("the service has got %s", got)
	}
}

// The leaf node names only the group of the old subject. nats-server would drop the job.
func TestMappedJobReachesTheGroupsOfItsNewSubject(t *testing.T) {
	hub, _ := startLeaf(t, hubConfig(t, "mappings { old: new }", ""))
	leaf, _ := startLeaf(t, leafConfig(t, fmt.Sprintf(`leafnodes { remotes [{url: "nats://%s"}] }`, hub.LeafAddr())))
	p := newLeafPair(t, leaf.URL(), hub.URL())
	p.expect(p.leaf, "old", []*nats.Subscription{p.subscribe(p.hub, "*", "audit"), p.subscribe(p.hub, "new", "workers")}, 1, 1)
}
