//go:build slow

package conformance

import (
	"fmt"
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
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
)

// remoteOf is like testHub.remote, for a broker.
func remoteOf(hub *broker.Broker, user, keys string) string {
	return testHub{leafAddr: hub.LeafAddr().String()}.remote(user, keys)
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
		if natsserver.AtLeast("2.15") { // 2.10 has other rules for logins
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

// Each side mirrors a stream of the other.
func TestLeafPortStreams(t *testing.T) {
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
