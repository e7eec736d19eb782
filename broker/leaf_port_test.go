package broker_test

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
	"golang.org/x/crypto/bcrypt"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
	"vigil/internal/testsupport/testenv/pki"
)

// hubConfig returns the configuration of a broker with a leaf port, with times that suit a slow machine.
func hubConfig(t testing.TB, text, leafKeys string) broker.Config {
	cfg := leafConfig(t, fmt.Sprintf("%s\nleafnodes { listen: \"127.0.0.1:-1\"\n%s }", text, leafKeys))
	p := cfg.LeafPort
	if p.AuthTimeout, p.DetectionTime = patience, patience; p.TLS != nil {
		p.TLS.Timeout = patience
	}
	return cfg
}

// remoteOf is like testHub.remote, for a broker.
func remoteOf(hub *broker.Broker, user, keys string) string {
	return testHub{leafAddr: hub.LeafAddr().String()}.remote(user, keys)
}

// dialLeafPort sends a CONNECT with more fields. It returns the connection, and the answer: INFO or -ERR.
func dialLeafPort(t *testing.T, addr, fields string) (*rawClient, string) {
	t.Helper()
	c := dialRaw(t, addr)
	_, err := c.line()
	testenv.Must(t, err)
	c.write(`CONNECT {"headers":true,"remote_account":"$G",` + fields + "}\r\n")
	answer, err := c.line()
	testenv.Must(t, err)
	return c, answer
}

// linesUntil reads up to a line that contains text, and returns all lines.
func (c *rawClient) linesUntil(t *testing.T, text string) (lines string) {
	t.Helper()
	for !strings.Contains(lines, text) {
		line, err := c.line()
		if err != nil {
			t.Fatalf("no %q: %v, after:\n%s", text, err, lines)
		}
		lines += line + "\n"
	}
	return lines
}

// The broker has two leaf nodes, and is itself a leaf node of a nats-server.
func TestLeafPortMessages(t *testing.T) {
	eachLeafKind(t, func(t *testing.T, startNode func(testing.TB, string) string) {
		top := startHub(t, "", "")
		hub, log := startLeaf(t, hubConfig(t, "", fmt.Sprintf(`remotes [{url: "leaf://%s"}]`, top.leafAddr)))
		first, second := startNode(t, "server_name: first\n"+remoteOf(hub, "", "")), startNode(t, remoteOf(hub, "", ""))
		lost := -1
		for _, other := range []string{hub.URL(), second, top.ClientURL()} {
			p := newLeafPair(t, first, other)
			if other == second { // both are connected; a nats-server connects again if its login takes 2 s
				lost = strings.Count(log.String(), "lost")
			}
			for from, to := range map[*nats.Conn]*nats.Conn{p.leaf: p.hub, p.hub: p.leaf} {
				subs := []*nats.Subscription{
					p.subscribe(to, "a.b", ""), p.subscribe(to, "a.>", ""), p.subscribe(from, "a.b", ""),
					p.subscribe(to, "a.b", "far"), p.subscribe(to, "a.*", "both"), p.subscribe(from, "a.b", "both"),
				}
				p.expect(from, "a.b a.b a.c a.b.c", subs, 2, 4, 2, 2, 1, 2)
				for _, sub := range subs {
					testenv.Must(t, sub.Unsubscribe())
				}
				p.expectNoResponders(from, "a.b")
			}
			_, err := p.leaf.RequestMsg(&nats.Msg{Subject: "sync.hub", Header: nats.Header{"Key": {"value"}}, Data: make([]byte, 100_000)}, patience)
			testenv.Must(t, err)
			p.leaf.Close()
			p.hub.Close()
			// The next pair must not get answers from this one.
			for _, url := range []string{first, hub.URL(), second, top.ClientURL()} {
				nc := dialURL(t, url)
				for _, subject := range []string{"sync.leaf", "sync.hub"} {
					if !testenv.Poll(func() bool {
						_, err := nc.Request(subject, nil, 20*time.Millisecond)
						return err == nats.ErrNoResponders
					}) {
						t.Fatalf("%s still has a subscriber", subject)
					}
				}
			}
		}
		m := monitorClient{t, "http://" + hub.MonitorAddr().String()}
		var leafz server.Leafz
		m.into("/leafz", &leafz)
		found := false
		for _, l := range leafz.Leafs {
			found = found || l.Name == "first" && !l.IsSpoke && l.InMsgs > 0
		}
		if v := m.varz(); !found || v.Leafs != 3 || len(v.LeafNode.Remotes) != 1 || v.LeafNode.Port != hub.LeafAddr().(*net.TCPAddr).Port {
			t.Errorf("/leafz: %+v\n/varz: %d, %+v", leafz, v.Leafs, v.LeafNode)
		}
		if strings.Count(log.String(), "lost") != lost {
			t.Errorf("a connection was lost:\n%s", log)
		}
	})
}

// The same logins succeed as with nats-server, and lead to the same accounts.
func TestLeafPortLogins(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("x"), bcrypt.MinCost)
	testenv.Must(t, err)
	users := fmt.Sprintf(`accounts { A { users [ {user: a, password: %q}, {user: c, password: x, allowed_connection_types: [STANDARD]},
		{user: l, password: x, allowed_connection_types: [LEAFNODE]} ] }, B {} }`, hash)
	for _, c := range []struct {
		text, leafKeys string
		accounts       map[string]string // by user:password; "" if the login is refused
	}{
		{users, "authorization { account: B }", map[string]string{":": "", "a:x": "A", "a:y": "", "c:x": "", "l:x": "A", "e:x": ""}},
		{users + ", no_auth_user: l", "authorization { user: e, password: x, account: B }", map[string]string{":": "", "a:x": "", "e:x": "B", "e:": ""}},
		{"", "authorization { users [{user: e, password: x}] }", map[string]string{":": "", "e:x": "$G", "f:x": ""}},
		{users + ", no_auth_user: l", "", map[string]string{":": "A", "e:x": ""}},
		{users + ", no_auth_user: c", "", map[string]string{":": ""}},
		{"authorization { user: a, password: x }", "", map[string]string{":": "", "a:x": "$G"}},
		{"accounts { B {} }", "authorization { account: B }", map[string]string{":": "B", "e:x": "B"}},
	} {
		hub, _ := startLeaf(t, hubConfig(t, c.text, c.leafKeys))
		addrs := map[string]string{"vigil": hub.LeafAddr().String()}
		if testenv.All() && natsserver.AtLeast("2.15") { // 2.10 has other rules for logins
			addrs["nats-server"] = startHub(t, c.text, c.leafKeys).leafAddr
		}
		for name, addr := range addrs {
			for login, account := range c.accounts {
				user, password, _ := strings.Cut(login, ":")
				want := fmt.Sprintf(`"remote_account":%q`, account)
				if account == "" {
					want = "-ERR 'Authorization Violation'"
				}
				raw, answer := dialLeafPort(t, addr, fmt.Sprintf(`"user":%q,"pass":%q`, user, password))
				if !strings.Contains(answer, want) {
					t.Errorf("%s with %s %s: %s gets %s, want %s", name, c.text, c.leafKeys, login, answer, want)
				}
				_ = raw.Conn.Close()
			}
		}
	}
}

func TestLeafPortTLSAndNKey(t *testing.T) {
	testenv.NeedAll(t)
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue("127.0.0.1"))
	files := fmt.Sprintf("cert_file: %q, key_file: %q, ca_file: %q", cert, key, ca.WriteCA())
	user, err := nkeys.CreateUser()
	testenv.Must(t, err)
	public, _ := user.PublicKey()
	seed, _ := user.Seed()
	for _, c := range [][2]string{{"vigil", ""}, {"stock", ""}, {"vigil", ", first: true"}, {"stock", ", first: true"}} {
		startNode, first := leafKinds[c[0]], c[1]
		hub, log := startLeaf(t, hubConfig(t, "", "authorization { nkey: "+public+" }, tls { verify: true, "+files+first+" }"))
		startLeaf(t, leafConfig(t, remoteOf(hub, "", fmt.Sprintf("nkey: %s, tls { ca_file: %q%s }", seed, ca.WriteCA(), first))))
		log.await(t, "client didn't provide a certificate", 1)
		newLeafPair(t, startNode(t, remoteOf(hub, "", fmt.Sprintf("nkey: %s, tls { %s }", seed, files+first))), hub.URL())
	}
}

// The broker enforces permissions even if the leaf node ignores them.
func TestLeafPortPermissions(t *testing.T) {
	cfg := hubConfig(t, `no_auth_user: app, authorization { users [ {user: app, password: x}, {user: edge, password: x, permissions {
		publish { allow: ["up.>", "$JS.hub.API.INFO"], deny: "up.no" }, subscribe { allow: "down.>", deny: "down.no" } } } ] }`, "")
	cfg.Participants = []broker.Participant{jetstream.New(jetstream.Config{Domain: "hub"})}
	hub, log := startLeaf(t, cfg)
	nc := dialURL(t, hub.URL())
	sub := leafPair{t: t}.subscribe(nc, "*.*", "")
	testenv.Must(t, nc.Flush())
	leaf, info := dialLeafPort(t, hub.LeafAddr().String(), `"user":"edge","pass":"x","deny_pub":["down.own"]`)
	if !strings.Contains(info, `"import":{"allow":["down.\u003e"],"deny":["down.no"]}`) {
		t.Errorf("no permissions in %s", info)
	}
	leaf.write("LS+ >\r\nLMSG up.no 0\r\n\r\nLMSG other.a 0\r\n\r\n" +
		"LMSG $JS.hub.API.INFO $JS.ACK.s.c.1.1.1.1.0@$JS.hub.API.STREAM.DELETE.A 0\r\n\r\n" +
		"LMSG $JS.hub.API.INFO $JS.ACK.s.c.1.1.1.1.0@up.yes 0\r\n\r\nLMSG up.yes 0\r\n\r\n")
	if m, err := sub.NextMsg(patience); err != nil || m.Subject != "up.yes" {
		t.Fatalf("got %+v, %v", m, err)
	}
	log.await(t, "not allowed to publish", 4)
	for subject := range strings.FieldsSeq("down.no down.own other.a _R_.a down.yes") {
		testenv.Must(t, nc.Publish(subject, nil))
	}
	if lines := leaf.linesUntil(t, "LMSG down.yes"); strings.Count(lines, "LMSG ") != 1 {
		t.Errorf("the leaf node got:\n%s", lines)
	}
}

// Each leaf node gets a part of a queue group's messages, but none from its own cluster.
func TestLeafPortQueueGroupsAndClusters(t *testing.T) {
	hub, _ := startLeaf(t, hubConfig(t, "", ""))
	var nodes []*rawClient
	for i, cluster := range []string{"x", "y", "z", "z"} {
		n, _ := dialLeafPort(t, hub.LeafAddr().String(), fmt.Sprintf(`"name":"n%d","cluster":%q`, i, cluster))
		n.write("LS+ work q 1\r\nLS+ end\r\nPING\r\n")
		n.linesUntil(t, "PONG\n")
		nodes = append(nodes, n)
	}
	nodes[3].write(strings.Repeat("LMSG work | q 0\r\n\r\n", 100) + "LMSG end 0\r\n\r\n")
	var got [3]int
	for i := range got {
		if i == 2 { // it does not get this message from its own cluster either
			nodes[0].write("LMSG end 0\r\n\r\n")
		}
		got[i] = strings.Count(nodes[i].linesUntil(t, "LMSG end"), "LMSG work | q")
	}
	if got[0] == 0 || got[1] == 0 || got[0]+got[1] != 100 || got[2] != 0 {
		t.Errorf("the leaf nodes got %v messages", got)
	}
}

func TestLeafPortClosesConnections(t *testing.T) {
	config := func(users string) broker.Config {
		return hubConfig(t, `accounts { A { users [{user: kept, password: x}, {user: replies, password: x, permissions {allow_responses: true}},
			{user: queues, password: x, permissions {subscribe {deny: "a q"}}}, `+users+`] }, $SYS { users [{user: sys, password: x}] } }`, "")
	}
	hub, log := startLeaf(t, config("{user: removed, password: x}, {user: changed, password: x}, {user: limited, password: x}"))
	dial := func(user, more string) (*rawClient, string) {
		return dialLeafPort(t, hub.LeafAddr().String(), fmt.Sprintf(`"name":%q,"user":%[1]q,"pass":"x"%s`, user, more))
	}
	for _, c := range [][3]string{
		{"sys", "", "system account"}, {"replies", "", "allow_responses"}, {"queues", "", "queue groups"},
		{"kept", `,"lang":"go"`, "leaf node port"}, {"kept", `,"is_hub":true`, "hub: true"}, {"kept", `,"deny_pub":["a..b"]`, "deny_pub"},
		{"kept", `,"headers":1`, "Authorization Violation"}, {"s3cret", `,"auth_token":"s3cret","name":"edge"`, "Authorization Violation"},
	} {
		if _, answer := dial(c[0], c[1]); !strings.HasPrefix(answer, "-ERR") || !strings.Contains(answer, c[2]) {
			t.Errorf("%q: got %s", c, answer)
		}
	}
	var closed []*rawClient
	for _, user := range []string{"removed", "changed", "limited"} {
		c, _ := dial(user, "")
		closed = append(closed, c)
	}
	old, _ := dial("kept", "")
	kept, _ := dial("kept", "")
	old.linesUntil(t, "Duplicate Remote LeafNode Connection")
	_ = old.Conn.Close()

	next := config(`{user: changed, password: y}, {user: limited, password: x, permissions {publish: a}}`)
	testenv.Must(t, hub.Reload(next))
	for _, c := range closed {
		c.linesUntil(t, "Authorization Violation")
		_ = c.Conn.Close()
	}
	if log.await(t, "lost a leaf node", 4); strings.Contains(log.String(), "s3cret") {
		t.Errorf("the log has a token:\n%s", log)
	}
	if next.LeafPort = nil; hub.Reload(next) == nil {
		t.Error("a reload has removed the port")
	}

	_, loop, _ := strings.Cut(kept.linesUntil(t, "$LDS."), "$LDS.")
	kept.write("LS+ $LDS." + strings.TrimSpace(loop) + "\r\n")
	kept.linesUntil(t, "Loop detected")
	_ = kept.Conn.Close()
}

func TestLeafPortTimeouts(t *testing.T) {
	cfg := hubConfig(t, "", "")
	cfg.LeafPort.DetectionTime, cfg.LeafPort.PausedWait = 100*time.Millisecond, 100*time.Millisecond
	hub, log := startLeaf(t, cfg)
	dialRaw(t, hub.LeafAddr().String()).write("CONNECT {\"headers\":true}\r\n")
	log.await(t, "Stale Connection", 1)

	cfg.LeafPort.AuthTimeout = 10 * time.Millisecond
	testenv.Must(t, hub.Reload(cfg))
	_, _ = io.Copy(io.Discard, dialRaw(t, hub.LeafAddr().String()).Conn.Conn) // until the broker closes it
	log.await(t, "i/o timeout", 1)
}

// nats-server before 2.15 needs both fields, and silently closes the connection if it rejects the INFO.
func TestLeafPortFirstInfo(t *testing.T) {
	hub, log := startLeaf(t, hubConfig(t, "", ""))
	c := dialRaw(t, hub.LeafAddr().String())
	info, err := c.line()
	testenv.Must(t, err)
	if !strings.Contains(info, `"leafnode_urls":[]`) || strings.Contains(info, `"client_id":0`) {
		t.Errorf("no leafnode_urls or no client_id in %s", info)
	}
	testenv.Must(t, c.Conn.Close())
	log.await(t, "ended before its login", 1)
}

// Shutdown does not wait for the handshakes, whose number is limited.
func TestLeafPortLimitsHandshakes(t *testing.T) {
	testenv.NeedAll(t)
	hub, log := startLeaf(t, hubConfig(t, "", ""))
	dialRaw(t, hub.LeafAddr().String()).write(strings.Repeat("x", 64<<10))
	log.await(t, "the first line has more than", 1)
	for range 257 {
		dialRaw(t, hub.LeafAddr().String())
	}
	log.await(t, "256 other handshakes", 1)
	testenv.Must(t, hub.Shutdown(t.Context()))
}

// A leaf node above the limit gets an -ERR, and its connection is closed. The next one gets a place that is free again.
func TestLeafPortLimitsLeafNodes(t *testing.T) {
	testenv.NeedAll(t)
	hub, log := startLeaf(t, hubConfig(t, "", ""))
	dial := func(n int) (*rawClient, string) {
		return dialLeafPort(t, hub.LeafAddr().String(), fmt.Sprintf(`"name":"n%d"`, n))
	}
	var nodes []*rawClient
	for n := range 1024 {
		c, answer := dial(n)
		if nodes = append(nodes, c); !strings.HasPrefix(answer, "INFO") {
			t.Fatalf("leaf node %d gets %s", n, answer)
		}
	}
	refused, answer := dial(1024)
	if _, err := refused.line(); !strings.Contains(answer, "maximum connections exceeded") || err != io.EOF {
		t.Errorf("got %s and then %v; want an -ERR and EOF", answer, err)
	}
	_ = nodes[0].Conn.Close()
	log.await(t, "lost a leaf node", 1)
	if !testenv.Poll(func() bool { _, answer := dial(1024); return strings.HasPrefix(answer, "INFO") }) {
		t.Error("the broker still refuses leaf nodes")
	}
	for _, c := range nodes {
		_ = c.Conn.Close()
	}
}

// Each side mirrors a stream of the other.
func TestLeafPortStreams(t *testing.T) {
	testenv.NeedAll(t)
	cfg := hubConfig(t, "", "")
	cfg.Participants = []broker.Participant{jetstream.New(jetstream.Config{Domain: "hub"})}
	hub, _ := startLeaf(t, cfg)
	p := newLeafPair(t, leafKinds["stock"](t, fmt.Sprintf("jetstream { domain: edge, store_dir: %q }\n", t.TempDir())+remoteOf(hub, "", "")), hub.URL())
	for domain, far := range map[string]*nats.Conn{"edge": p.hub, "hub": p.leaf} {
		origin, own := streamsOf(t, far, domain), streamsOf(t, far, "")
		_, err := origin.AddStream(&nats.StreamConfig{Name: domain, Storage: nats.MemoryStorage})
		testenv.Must(t, err)
		p.sync()
		_, err = own.Publish(domain, nil)
		testenv.Must(t, err)
		_, err = own.AddStream(&nats.StreamConfig{Name: "copy", Storage: nats.MemoryStorage, Mirror: &nats.StreamSource{Name: domain, Domain: domain}})
		testenv.Must(t, err)
		if !testenv.Poll(func() bool { m, err := own.GetMsg("copy", 1); return err == nil && m.Subject == domain }) {
			t.Errorf("the mirror of %s is empty", domain)
		}
	}
}
