//go:build slow

package conformance

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
)

// testHub is a nats-server with a port for leaf nodes.
type testHub struct {
	*server.Server
	leafAddr string
}

// startHub starts a hub with the text of a nats.conf. leafKeys are for its leafnodes map.
func startHub(t testing.TB, text, leafKeys string) testHub {
	t.Helper()
	addr := fmt.Sprint("127.0.0.1:", testenv.Port(t))
	o := stockOptions(t, fmt.Sprintf("%s\nleafnodes { listen: %q\n%s }", text, addr, leafKeys))
	o.LeafNode.AuthTimeout, o.LeafNode.TLSTimeout = patience.Seconds(), patience.Seconds()
	return testHub{natsserver.Start(t, *o), addr}
}

// remote returns the leafnodes map for a leaf of h. user is the part of the URL before the host.
func (h testHub) remote(user, keys string) string {
	return fmt.Sprintf("leafnodes { remotes [ { url: \"nats-leaf://%s%s\"\n%s } ] }\n", user, h.leafAddr, keys)
}

// leafKinds start a leaf node with the text of a nats.conf, and return the address for clients.
var leafKinds = map[string]func(t testing.TB, text string) string{
	"vigil": func(t testing.TB, text string) string {
		b, _ := startLeaf(t, leafConfig(t, text))
		return b.Addr().String()
	},
	"stock": func(t testing.TB, text string) string {
		o := stockOptions(t, text)
		o.LeafNode.Remotes[0].FirstInfoTimeout = patience
		return natsserver.Start(t, *o).Addr().String()
	},
}

// eachLeafKind runs a test with Vigil as the leaf node, and then with nats-server, which must pass it, too.
func eachLeafKind(t *testing.T, test func(t *testing.T, startLeaf func(testing.TB, string) string)) {
	for name, startLeaf := range leafKinds {
		t.Run(name, func(t *testing.T) {
			if name == "stock" {
			}
			test(t, startLeaf)
		})
	}
}

func TestLeafMessages(t *testing.T) {
	eachLeafKind(t, func(t *testing.T, startLeaf func(testing.TB, string) string) {
		hub := startHub(t, "", "")
		p := newLeafPair(t, startLeaf(t, hub.remote("", "")), hub.ClientURL())
		for _, side := range []struct {
			from, to *nats.Conn
			echo     string
		}{{p.leaf, p.hub, "sync.hub"}, {p.hub, p.leaf, "sync.leaf"}} {
			from, to := side.from, side.to
			subs := []*nats.Subscription{
				p.subscribe(to, "a.b", ""), p.subscribe(to, "a.*", ""), p.subscribe(to, "a.>", ""), p.subscribe(from, "a.b", ""),
				p.subscribe(to, "a.b", "far"), p.subscribe(to, "a.*", "both"), p.subscribe(from, "a.b", "both"),
			}
			p.expect(from, "a.b a.b a.c a.b.c", subs, 2, 3, 4, 2, 2, 1, 2)
			testenv.Must(t, subs[6].Unsubscribe())
			testenv.Must(t, subs[0].Unsubscribe())
			p.expect(from, "a.b", subs[1:6], 1, 1, 1, 1, 1)
			for _, sub := range subs[1:6] {
				testenv.Must(t, sub.Unsubscribe())
			}
			p.expectNoResponders(from, "a.b")

			request := &nats.Msg{Subject: side.echo, Header: nats.Header{"Key": {"value"}}, Data: make([]byte, 200_000)}
			answer, err := from.RequestMsg(request, patience)
			testenv.Must(t, err)
			if answer.Header.Get("Key") != "value" || len(answer.Data) != len(request.Data) {
				t.Errorf("answer with the header %v and %d bytes", answer.Header, len(answer.Data))
			}
			worker, err := to.QueueSubscribe("work", "q", func(m *nats.Msg) { _ = m.Respond(nil) })
			testenv.Must(t, err)
			testenv.Must(t, worker.AutoUnsubscribe(1))
			p.sync()
			_, err = from.RequestMsg(&nats.Msg{Subject: "work", Header: request.Header}, patience)
			testenv.Must(t, err)
			p.expectNoResponders(from, "work")
		}
	})
}

func TestLeafPermissions(t *testing.T) {
	eachLeafKind(t, func(t *testing.T, startLeaf func(testing.TB, string) string) {
		hub := startHub(t, `no_auth_user: app
			accounts { A { users [ {user: app, password: x}, {user: edge, password: secret, permissions {
				publish { allow: ["up.>", "sync.*", "_INBOX.>"], deny: "up.no" }
				subscribe { allow: ["down.>", "sync.*", "_INBOX.>"], deny: "down.no" } } } ] } }`, "")
		p := newLeafPair(t, startLeaf(t, hub.remote("edge:secret@", `deny_imports: "down.own", deny_exports: ["up.own"]`)), hub.ClientURL())
		for prefix, from := range map[string]*nats.Conn{"up": p.leaf, "down": p.hub} {
			to := map[string]*nats.Conn{"up": p.hub, "down": p.leaf}[prefix]
			var subs []*nats.Subscription
			for subject := range strings.FieldsSeq(strings.ReplaceAll("X.* X.no X.own other", "X", prefix)) {
				subs = append(subs, p.subscribe(to, subject, ""))
			}
			p.expect(from, strings.ReplaceAll("X.yes X.no X.own other", "X", prefix), subs, 1, 0, 0, 0)
		}
	})
}

// Imports, exports and mappings of the leaf's account also apply to the clients of the hub.
func TestLeafAccounts(t *testing.T) {
	eachLeafKind(t, func(t *testing.T, startLeaf func(testing.TB, string) string) {
		hub := startHub(t, "", "")
		addr := startLeaf(t, hub.remote("", "account: A")+`accounts {
			A { users [{user: a, password: x}], mappings { old: new }
			    exports [{stream: "news.>"}, {service: "sync.hub"}], imports [{service: {account: B, subject: help}}] }
			B { users [{user: b, password: x}], exports [{service: help}]
			    imports [{stream: {account: A, subject: "news.>"}}, {service: {account: A, subject: "sync.hub"}}] } }`)
		p, other := newLeafPair(t, "a:x@"+addr, hub.ClientURL()), dialURL(t, "b:x@"+addr)
		news, private := p.subscribe(other, "news.*", ""), p.subscribe(other, "new", "")
		_, err := other.Subscribe("help", func(m *nats.Msg) { _ = m.Respond(nil) })
		testenv.Must(t, err)
		_, err = other.Request("sync.hub", nil, patience)
		testenv.Must(t, err)
		p.expect(p.hub, "old news.1", []*nats.Subscription{p.subscribe(p.leaf, "new", "")}, 1)
		_, err = p.hub.Request("help", nil, patience)
		testenv.Must(t, err)
		p.expect(p.hub, "", []*nats.Subscription{news, private}, 1, 0)
	})
}

// The hub's members of a queue group get the work while all local ones do not answer.
func TestLeafQueueGroupWithSuspectMembers(t *testing.T) {
	hub := startHub(t, "", "")
	cfg := leafConfig(t, hub.remote("", ""))
	cfg.PingInterval, cfg.PingMax = 50*time.Millisecond, 1000
	b, _ := startLeaf(t, cfg)
	p := newLeafPair(t, b.URL(), hub.ClientURL())
	silent := dialRaw(t, b.Addr().String())
	silent.write("CONNECT {\"verbose\":false}\r\nSUB work q 1\r\nSUB subscribed 2\r\n")
	if !testenv.Poll(func() bool { return hub.GlobalAccount().SubscriptionInterest("subscribed") }) {
		t.Fatal("the local member has not subscribed")
	}
	if !testenv.Poll(func() bool { return !hub.GlobalAccount().SubscriptionInterest("work") }) {
		t.Fatal("the broker still announces the group")
	}
	remote := p.subscribe(p.hub, "work", "q")
	if !testenv.Poll(func() bool {
		testenv.Must(t, p.leaf.Publish("work", nil))
		n, _, _ := remote.Pending()
		return n > 0
	}) {
		t.Error("the hub's member gets no work")
	}
}

func TestLeafLoginsAndTransports(t *testing.T) {
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue("127.0.0.1"))
	files := fmt.Sprintf("cert_file: %q, key_file: %q, ca_file: %q", cert, key, ca.WriteCA())
	user, err := nkeys.CreateUser()
	testenv.Must(t, err)
	public, _ := user.PublicKey()
	seed, _ := user.Seed()
	for _, c := range []struct {
		name, hub, hubLeaf, url, keys string
		want                          string // in the log, if the leaf cannot connect
	}{
		{name: "token", hub: "authorization { token: secret }", url: "nats-leaf://secret@LEAF"},
		{name: "nkey", hubLeaf: "authorization { nkey: " + public + " }", url: "nats-leaf://LEAF", keys: "nkey: " + string(seed)},
		{name: "tls", hubLeaf: "tls { verify: true, " + files + " }", url: "tls://LEAF", keys: "tls { " + files + " }"},
		{name: "tls first", hubLeaf: "tls { handshake_first: true, " + files + " }", url: "tls://LEAF", keys: "tls { handshake_first: true, " + files + " }"},
		{name: "ws", hub: "websocket { listen: WS, no_tls: true }", url: "ws://WS"},
		{name: "wss", hub: "websocket { listen: WS, tls { " + files + " } }", url: "wss://WS/prefix", keys: "tls { " + files + " }"},
		{name: "wrong password", hubLeaf: "authorization { user: a, password: b }", url: "nats-leaf://a:secret@LEAF", want: "Authorization Violation"},
		{name: "unknown CA", hubLeaf: "tls { " + files + " }", url: "nats-leaf://a:secret@LEAF", want: "certificate"},
		{name: "no TLS", url: "tls://a:secret@LEAF", want: "the hub does not offer it"},
		{name: "port for clients", url: "nats-leaf://CLIENTS", want: "cannot connect to the hub"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.name != "nkey" && c.name != "wss" && c.name != "no TLS" {
			}
			ws := fmt.Sprint("127.0.0.1:", testenv.Port(t))
			hub := startHub(t, strings.ReplaceAll(c.hub, "listen: WS", "listen: "+ws), c.hubLeaf)
			url := strings.NewReplacer("LEAF", hub.leafAddr, "WS", ws, "CLIENTS", hub.Addr().String()).Replace(c.url)
			b, log := startLeaf(t, leafConfig(t, fmt.Sprintf("leafnodes { remotes [ { url: %q\n%s } ] }", url, c.keys)))
			if c.want != "" {
				log.await(t, c.want, 1)
			} else {
				p := newLeafPair(t, b.URL(), "secret@"+hub.Addr().String())
				_, err := p.leaf.Request("sync.hub", make([]byte, 100_000), patience)
				testenv.Must(t, err)
			}
			if strings.Contains(log.String(), "secret") {
				t.Errorf("the log has a secret:\n%s", log)
			}
		})
	}
}

// The leaf moves to the next hub and restores its subscriptions there. Monitoring and events show that.
func TestLeafMovesToNextHub(t *testing.T) {
	first, second := startHub(t, "server_name: first", ""), startHub(t, "server_name: second\nmax_payload: 1000", "")
	b, log := startLeaf(t, leafConfig(t, fmt.Sprintf(`leafnodes { remotes [ { account: A, urls: ["leaf://%s", "leaf://%s"], deny_exports: own } ] }
		accounts { A { users [{user: a, password: x}] }, $SYS { users [{user: sys, password: x}] } }`, first.leafAddr, second.leafAddr)))
	m, addr := monitorClient{t, "http://" + b.MonitorAddr().String()}, b.Addr().String()
	log.await(t, "connected to the hub", 1)
	p, system := newLeafPair(t, "a:x@"+addr, first.ClientURL()), dialURL(t, "sys:x@"+addr)
	subs := []*nats.Subscription{p.subscribe(p.leaf, "a.*.c", ""), p.subscribe(p.leaf, "a.*.d", "q"), p.subscribe(p.leaf, "a.>", "")}
	events := p.subscribe(system, "$SYS.ACCOUNT.A.*", "")
	testenv.Must(t, system.Flush())
	p.sync()

	natsserver.Stop(first.Server)
	for _, want := range []string{"DISCONNECT", "CONNECT"} {
		event, err := events.NextMsg(patience)
		testenv.Must(t, err)
		if !strings.HasSuffix(event.Subject, "."+want) || !strings.Contains(string(event.Data), `"kind":"Leafnode"`) {
			t.Errorf("want %s, got %s: %s", want, event.Subject, event.Data)
		}
	}
	log.await(t, "lost the hub", 1)
	log.await(t, "reached the hub again", 1)
	p.hub = newLeafPair(t, "a:x@"+addr, second.ClientURL()).hub
	p.expect(p.hub, "a.b.c a.b.d", subs, 1, 1, 2)
	testenv.Must(t, p.leaf.Publish("sync.hub", make([]byte, 1001)))
	log.await(t, "too large for the hub", 1)
	p.sync()

	var leafz server.Leafz
	m.into("/leafz?subs=1", &leafz)
	if l := leafz.Leafs; len(l) != 1 || l[0].Name != "second" || !l[0].IsSpoke || l[0].Account != "A" || l[0].InMsgs == 0 || !slices.Contains(l[0].Subs, "sync.hub") {
		t.Errorf("/leafz: %+v", l)
	}
	v := m.varz()
	if r := v.LeafNode.Remotes; v.Leafs != 1 || v.Connections != 3 || v.InMsgs <= v.InClientMsgs || len(r) != 1 || r[0].URLs[1] != second.leafAddr || r[0].Deny.Exports[0] != "own" {
		t.Errorf("/varz: %+v", v)
	}
	if _, page := m.get("/status.json"); !strings.Contains(string(page), "hub second") {
		t.Errorf("the page does not show the hub: %s", page)
	}
	natsserver.Stop(second.Server)
	log.await(t, "lost the hub", 2)
	if _, err := p.leaf.Request("sync.hub", nil, patience); err != nats.ErrNoResponders {
		t.Errorf("request without a hub: %v", err)
	}
}

func TestLeafReload(t *testing.T) {
	hub := startHub(t, "", "")
	b, log := startLeaf(t, leafConfig(t, ""))
	testenv.Must(t, b.Reload(leafConfig(t, hub.remote("", ""))))
	p := newLeafPair(t, b.URL(), hub.ClientURL())
	subs := []*nats.Subscription{p.subscribe(p.leaf, "a", "")}
	testenv.Must(t, b.Reload(leafConfig(t, hub.remote("", "")+"mappings { b: a }")))
	p.expect(p.hub, "a b", subs, 2)
	if strings.Contains(log.String(), "disconnected from the hub") {
		t.Errorf("an unchanged remote has reconnected:\n%s", log)
	}
	testenv.Must(t, b.Reload(leafConfig(t, hub.remote("", "deny_imports: a"))))
	p.expect(p.hub, "a b", subs, 0)
	testenv.Must(t, b.Reload(leafConfig(t, "")))
	if !testenv.Poll(func() bool { return hub.NumLeafNodes() == 0 }) {
		t.Error("a removed remote is still connected")
	}
}

// Two hubs that are connected to each other form a loop with the broker.
func TestLeafLoop(t *testing.T) {
	first := startHub(t, "", "")
	second := startHub(t, "", fmt.Sprintf(`remotes [ { url: "leaf://%s", first_info_timeout: "30s" } ]`, first.leafAddr))
	newLeafPair(t, second.ClientURL(), first.ClientURL())
	_, log := startLeaf(t, leafConfig(t, fmt.Sprintf(`leafnodes { remotes [ {url: "leaf://%s"}, {url: "leaf://%s"} ] }`, first.leafAddr, second.leafAddr)))
	// Any of the three servers may detect the loop, and close one of its connections.
	if !testenv.Poll(func() bool {
		return strings.Contains(log.String(), "form a loop") || second.NumLeafNodes() == 1 && strings.Count(log.String(), "connected to the hub") == 2
	}) {
		t.Errorf("the loop is not detected:\n%s", log)
	}
}

// A trace lists the hub that gets a message.
func TestLeafTrace(t *testing.T) {
	hub := startHub(t, "server_name: far", "")
	b, _ := startLeaf(t, leafConfig(t, hub.remote("", "")))
	p := newLeafPair(t, b.URL(), hub.ClientURL())
	type traceEvent struct { // nats-server 2.10 has no such type
		Server struct{ Name string }
		Events []struct { // the ingress, and then each egress
			Kind int
			Name string
		}
	}
	traces, subs := p.subscribe(p.leaf, "trace", ""), []*nats.Subscription{p.subscribe(p.hub, "a", ""), p.subscribe(p.hub, "a", "q")}
	p.sync()
	for only, want := range map[string]int{"true": 0, "false": 1} {
		testenv.Must(t, p.leaf.PublishMsg(&nats.Msg{Subject: "a", Header: nats.Header{"Nats-Trace-Dest": {"trace"}, "Nats-Trace-Only": {only}}}))
		var trace traceEvent
		for trace.Server.Name == "" || trace.Server.Name == "far" { // the hub may add a trace of its own
			m, err := traces.NextMsg(patience)
			testenv.Must(t, err)
			trace = traceEvent{}
			testenv.Must(t, json.Unmarshal(m.Data, &trace))
		}
		if e := trace.Events[1:]; len(e) != 1 || e[0].Kind != server.LEAF || e[0].Name != "far" {
			t.Errorf("trace: %+v", trace)
		}
		p.expect(p.leaf, "", subs, want, want)
	}
}
