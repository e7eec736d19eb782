//go:build slow

package doctorcmd

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/internal/doctor"
	"vigil/internal/testenv"
	"vigil/internal/testenv/cable"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
)

// These tests make a fault, do what its remedy says, and want a message and the result OK.

// awaitReport returns the first report that is wanted. Each one compares two new snapshots, as the command does.
func awaitReport(t *testing.T, subject, flags, what string, isWanted func(doctor.Report) bool) (r doctor.Report) {
	t.Helper()
	src := connectDoctor(t, subject, flags)
	if !testenv.Poll(func() bool { next := watchSources(t, src); next(); r = next(); return isWanted(r) }) {
		t.Fatalf("want %s:\n%s", what, r.Text())
	}
	return r
}

func awaitRemedy(t *testing.T, subject, flags, remedy string) {
	t.Helper()
	awaitReport(t, subject, flags, remedy, func(r doctor.Report) bool { return strings.Contains(r.Text(), remedy) })
}

func awaitCure(t *testing.T, subject, flags string) {
	t.Helper()
	awaitReport(t, subject, flags, "OK", func(r doctor.Report) bool { return r.Status == ok })
}

// awaitMessage publishes at s until one more message has arrived.
func awaitMessage(t *testing.T, s *server.Server, subject string, received func() int) {
	t.Helper()
	nc, before := login(t, s, "app"), received()
	testenv.Eventually(t, "a message to "+subject, func() bool {
		testenv.Must(t, nc.Publish(subject, nil))
		testenv.Must(t, nc.FlushTimeout(testenv.Patience))
		return received() > before
	})
}

// editableServer is a server whose configuration a test changes.
type editableServer struct {
	*server.Server
	conf    string
	options *server.Options
}

func startEditable(t *testing.T, name, conf string) *editableServer {
	t.Helper()
	e := &editableServer{conf: conf, options: serverOptions(t, name, conf)}
	e.options.Port, e.options.HTTPPort = testenv.Port(t), testenv.Port(t)
	e.start(t)
	return e
}

func (e *editableServer) start(t *testing.T) {
	t.Helper()
	s := testenv.MustGet[*server.Server](t)(natsserver.Run(e.options))
	t.Cleanup(func() { natsserver.Stop(s) })
	e.Server = s
}

// edit replaces a text in the configuration. The server uses it after reload or restart.
func (e *editableServer) edit(t *testing.T, from, to string) *editableServer {
	t.Helper()
	old := e.options
	e.conf = strings.Replace(e.conf, from, to, 1)
	e.options = serverOptions(t, e.Name(), e.conf)
	e.options.ConfigFile, e.options.Port, e.options.HTTPPort = old.ConfigFile, old.Port, old.HTTPPort
	e.options.AuthTimeout, e.options.TLSTimeout, e.options.Websocket = old.AuthTimeout, old.TLSTimeout, old.Websocket
	return e
}

func (e *editableServer) reload(t *testing.T) {
	t.Helper()
	testenv.Must(t, e.ReloadOptions(e.options))
}

func (e *editableServer) restart(t *testing.T) {
	t.Helper()
	natsserver.Stop(e.Server)
	e.start(t)
}

func freeAddress(t *testing.T) string { return fmt.Sprint("127.0.0.1:", testenv.Port(t)) }

func TestRemediesAtOneServer(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.15", "a report of the permissions with their queue groups")
	worker := func(rules string) string {
		return accounts("{user: worker, password: p, permissions: {"+rules+"}}", "")
	}
	mapping := func(rule string) string {
		return accounts("{user: worker, password: p}", "mappings: {jobs.a: "+rule+"}")
	}
	const toV2 = "[{destination: jobs.a, weight: 50}, {destination: v2, weight: 50}]"
	for name, tc := range map[string]struct {
		conf, entry string // the worker subscribes to entry
		doctor      string // its user; "" for only --monitor
		remedy      string
		from, to    string // the change of the configuration
		newEntry    string // the worker's next subscription
	}{
		"no subscriber":   {conf: worker(""), entry: "other", remedy: "restart the program that should subscribe", newEntry: "jobs.a"},
		"ordinary user":   {conf: worker(""), entry: "other", doctor: "app", remedy: "start the program that should subscribe", newEntry: "jobs.a"},
		"typo":            {conf: worker(""), entry: "Jobs.a", remedy: "correct its subject", newEntry: "jobs.a"},
		"refused":         {conf: worker("subscribe: {deny: jobs.a}"), entry: "jobs.a", doctor: "worker", remedy: "restart it after the change", from: "deny: jobs.a", to: "deny: x", newEntry: "jobs.a"},
		"denied":          {conf: worker("subscribe: {deny: jobs.a}"), entry: "jobs.*", doctor: "app", remedy: "change its permissions", from: "deny: jobs.a", to: "deny: x"},
		"denied to group": {conf: worker(`subscribe: {deny: "jobs.a w"}`), entry: "jobs.* w", doctor: "worker", remedy: "change its permissions", from: "jobs.a w", to: "x"},
		"wrong group":     {conf: worker(`subscribe: ["jobs.a w", "_INBOX.>"]`), entry: "jobs.a x", doctor: "worker", remedy: "check the subject and the queue group", newEntry: "jobs.a w"},
		"new subject":     {conf: mapping("v2"), entry: "jobs.a", remedy: "subscribe to the new subject", newEntry: "v2"},
		"traced subject":  {conf: mapping("v2"), entry: "jobs.a", doctor: "app", remedy: "subscribe to the new subject", newEntry: "v2"},
		"no mapping":      {conf: mapping("v2"), entry: "jobs.a", remedy: "change the mappings", from: "jobs.a: v2"},
		"unread share":    {conf: mapping(toV2), entry: "jobs.a", remedy: "start a program that reads this subject", newEntry: "v2"},
		"weights":         {conf: mapping("[{destination: jobs.a, weight: 70}]"), entry: "jobs.a", remedy: "add up to 100%", from: "70", to: "100"},
		"another account": {conf: accounts("", "exports: []}\nOTHER {users: [{user: worker, password: p}], imports: []"), entry: "jobs.a", remedy: "one exports the subject and the other imports it",
			from: "exports: []}\nOTHER {users: [{user: worker, password: p}], imports: []",
			to:   "exports: [{stream: jobs.a}]}\nOTHER {users: [{user: worker, password: p}], imports: [{stream: {account: APP, subject: jobs.a}}]"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startEditable(t, "n1", tc.conf)
			nc := login(t, s.Server, "worker")
			received := subscribe(t, nc, tc.entry)
			flags := map[string]string{"": monitor(s.Server) + " --account APP", "app": as("app", s.Server), "worker": as("worker", s.Server) + monitor(s.Server)}[tc.doctor]
			awaitRemedy(t, "jobs.a", flags, tc.remedy)
			if tc.from != "" {
				s.edit(t, tc.from, tc.to).reload(t)
			}
			if tc.newEntry != "" {
				received = subscribe(t, login(t, s.Server, "worker"), tc.newEntry)
				if tc.conf != mapping(toV2) { // there, both programs are needed
					nc.Close()
				}
			}
			awaitMessage(t, s.Server, "jobs.a", received)
			awaitCure(t, "jobs.a", flags)
		})
	}
}

func TestRemedyForAJWT(t *testing.T) {
	t.Parallel()
	newKey := func(kind nkeys.PrefixByte) (nkeys.KeyPair, string) {
		pair := testenv.MustGet[nkeys.KeyPair](t)(nkeys.CreatePair(kind))
		return pair, testenv.MustGet[string](t)(pair.PublicKey())
	}
	operator, operatorID := newKey(nkeys.PrefixByteOperator)
	account, accountID := newKey(nkeys.PrefixByteAccount)
	user, userID := newKey(nkeys.PrefixByteUser)
	o := serverOptions(t, "n1", "")
	o.TrustedKeys, o.AccountResolver = []string{operatorID}, &server.MemAccResolver{}
	accountClaims := jwt.NewAccountClaims(accountID)
	accountClaims.Name = "APP"
	testenv.Must(t, o.AccountResolver.Store(accountID, testenv.MustGet[string](t)(accountClaims.Encode(operator))))
	s := natsserver.Start(t, *o)
	startWorker := func(denied ...string) (*nats.Conn, func() int) {
		claims := jwt.NewUserClaims(userID)
		claims.Sub.Deny.Add(denied...)
		nc := login(t, s, "", nats.UserJWT(func() (string, error) { return claims.Encode(account) }, user.Sign))
		received := subscribe(t, nc, "jobs.*")
		testenv.Must(t, nc.Publish("jobs.a", nil))
		return nc, received
	}
	old, _ := startWorker("jobs.a")
	awaitRemedy(t, "jobs.a", monitor(s)+" --account OTHER", "pass its public key")
	awaitRemedy(t, "jobs.a", monitor(s)+" --account APP", "change the permissions in its JWT")
	awaitRemedy(t, "jobs.a", monitor(s)+" --account "+accountID, "change the permissions in its JWT")
	old.Close()
	if _, received := startWorker(); received() != 1 {
		t.Error("the worker with the new JWT has no message")
	}
	awaitCure(t, "jobs.a", monitor(s)+" --account "+accountID)
}

// The publisher uses n1, and the subscriber n2.
func TestRemediesBetweenServers(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.15", "a list of all clients that includes the leaf connections")
	// In the configurations, LISTEN is the address of the server that the other one dials.
	seed := func(more string) string {
		return `cluster {name: c, listen: "LISTEN", pool_size: -1, ` + more + "}" + accounts("", "")
	}
	peer := func(more string) string {
		return `cluster {name: c, listen: "127.0.0.1:-1", pool_size: -1, routes: ["nats://LISTEN"], ` + more + "}" + accounts("", "")
	}
	hub := func(rules string) string {
		return `leafnodes {listen: "LISTEN"}` + accounts("{user: shop, password: p, permissions: {"+rules+"}}", "")
	}
	leaf := func(more string) string {
		return `leafnodes {reconnect: 1, remotes: [{url: "nats://shop:p@LISTEN", account: APP, ` + more + "}]}" + accounts("", "")
	}
	for name, tc := range map[string]struct {
		n1, n2 string
		entry  string // of the subscriber, if it is not jobs.a
		only   string // the server in --monitor; "" for both
		remedy string
	}{
		"route export":        {n1: seed("permissions {export: {deny: jobs.a}}"), n2: peer(""), remedy: `change the permissions in the block "cluster"`},
		"route import":        {n1: seed(""), n2: peer("permissions {import: {deny: jobs.a}}"), remedy: `change the permissions in the block "cluster"`},
		"deny_imports":        {n1: hub(""), n2: leaf("deny_imports: jobs.a"), only: "n2", remedy: "change that setting, and restart the leaf node"},
		"deny_exports":        {n1: leaf("deny_exports: jobs.a"), n2: hub(""), entry: "jobs.*", only: "n1", remedy: "change that setting, and restart the leaf node"},
		"hub denies sending":  {n1: leaf(""), n2: hub("publish: {deny: jobs.a}"), remedy: "restart a leaf node after you change its permissions"},
		"hub denies interest": {n1: hub("subscribe: {deny: jobs.a}"), n2: leaf(""), remedy: "restart a leaf node after you change its permissions"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			address := freeAddress(t)
			servers := make(map[string]*editableServer)
			for _, listens := range []bool{true, false} {
				for name, conf := range map[string]string{"n1": tc.n1, "n2": tc.n2} {
					if strings.Contains(conf, `listen: "LISTEN"`) == listens {
						servers[name] = startEditable(t, name, strings.ReplaceAll(conf, "LISTEN", address))
					}
				}
			}
			n1, n2 := servers["n1"], servers["n2"]
			nc := login(t, n2.Server, "app", nats.MaxReconnects(-1), nats.ReconnectWait(0))
			received := subscribe(t, nc, cmp.Or(tc.entry, "jobs.a"))
			awaitInterest(t, n1.Server, n2.Server, nc)
			flags := monitor(n1.Server, n2.Server)
			if tc.only != "" {
				flags = monitor(servers[tc.only].Server)
			}
			awaitRemedy(t, "jobs.a", flags, tc.remedy)
			for _, s := range servers {
				if isLeaf := strings.Contains(s.conf, "remotes"); !isLeaf && strings.Contains(s.conf, ": jobs.a") {
					s.edit(t, ": jobs.a", ": other").reload(t)
				}
			}
			for _, s := range servers {
				if isLeaf := strings.Contains(s.conf, "remotes"); isLeaf {
					s.edit(t, ": jobs.a", ": other").restart(t)
				}
			}
			testenv.Eventually(t, "the subscriber's reconnect", func() bool { return nc.ConnectedServerId() == n2.ID() }) // it would end a Flush
			awaitMessage(t, n1.Server, "jobs.a", received)
			awaitCure(t, "jobs.a", flags)
		})
	}
}

// The network between the servers is down, and is then repaired.
func TestRemediesForAConnectionThatIsDown(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ listener, dialer, remedy string }{
		"route": {`cluster {name: c, listen: %q, pool_size: -1}`, `cluster {name: c, listen: "127.0.0.1:-1", pool_size: -1, routes: ["nats://%s"]}`,
			"check the network between these servers"},
		"gateway": {`gateway {name: east, listen: %q}`, `gateway {name: west, listen: "127.0.0.1:-1", gateways: [{name: east, url: "nats://%s"}]}`,
			"check the network between these servers"},
		"leaf": {`leafnodes {listen: %q}`, `leafnodes {remotes: [{url: "nats://app:p@%s", account: APP}]}`,
			"check that the server runs and can reach the others"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			address, dialed := freeAddress(t), freeAddress(t)
			n2 := startServer(t, "n2", fmt.Sprintf(tc.listener, address)+accounts("", ""))
			n1 := startServer(t, "n1", fmt.Sprintf(tc.dialer, dialed)+accounts("", ""))
			received := subscribe(t, login(t, n2, "app"), "jobs")
			awaitRemedy(t, "jobs", monitor(n1, n2), tc.remedy)
			cable.At(t, dialed, address)
			awaitMessage(t, n1, "jobs", received)
			awaitCure(t, "jobs", monitor(n1, n2))
		})
	}
}

func TestRemedyForARemovedServer(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.15", "a reload of the remotes")
	for name, tc := range map[string]struct {
		block, entry string
		needsRestart bool
	}{
		"route":   {block: `cluster {name: c, listen: "127.0.0.1:-1", routes: [%s]}`, entry: `"nats://%s"`},
		"gateway": {block: `gateway {name: west, listen: "127.0.0.1:-1", gateways: [%s]}`, entry: `{name: east, url: "nats://%s"}`, needsRestart: true},
		"leaf":    {block: `leafnodes {remotes: [%s]}`, entry: `{url: "nats://%s", account: APP}`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			entry := fmt.Sprintf(tc.entry, freeAddress(t))
			s := startEditable(t, "n1", fmt.Sprintf(tc.block, entry)+accounts("", ""))
			subscribe(t, login(t, s.Server, "app", nats.MaxReconnects(-1), nats.ReconnectWait(0)), "jobs")
			awaitRemedy(t, "jobs", monitor(s.Server), "remove it from their configurations")
			s.edit(t, entry, "")
			if tc.needsRestart {
				s.restart(t)
			} else {
				s.reload(t)
			}
			awaitCure(t, "jobs", monitor(s.Server))
		})
	}
}

// These remedies change only the doctor's flags. The line with the remedy must then end.
func TestRemediesForTheDoctorsView(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.15", "a list of all clients that includes the leaf connections")
	single := startServer(t, "n1", fmt.Sprintf("jetstream {store_dir: %q}", t.TempDir())+accounts(`
		{user: core, password: p, permissions: {publish: {deny: "$JS.>"}}}
		{user: js, password: p, permissions: {publish: ["$JS.API.>", "$SYS.REQ.>"]}}
		{user: blind, password: p, permissions: {publish: {deny: "$SYS.>"}}}
		{user: worker, password: p, permissions: {publish: {deny: "$SYS.REQ.SERVER.>"}, subscribe: ["jobs w", "_INBOX.>"]}}`,
		`jetstream: enabled, exports: [{stream: news}], mappings: {"two.*": first, "two.ways": first}}
		OTHER {users: [{user: other, password: p}], imports: [{stream: {account: APP, subject: news}}]`))
	subscribe(t, login(t, single, "app"), "jobs", "both")
	subscribe(t, login(t, single, "worker"), "jobs w")
	subscribe(t, login(t, single, "other"), "news", "both")

	n1, n2 := startPairWith(t, "cluster {no_advertise: true}"+accounts(`{user: mute, password: p, permissions: {publish: {deny: jobs}}}, {user: local, password: p}`, "mappings: {old: new}"),
		"cluster {no_advertise: true}"+accounts(`{user: mute, password: p, permissions: {publish: {deny: jobs}}}`, ""))
	atN1 := login(t, n1, "app")
	subscribe(t, atN1, "jobs", "new")
	awaitInterest(t, n2, n1, atN1)
	pair := func(user string) string { return as(user, n1) + " -s " + n2.ClientURL() }

	hub, leaf := startLeaf(t, "")
	atLeaf := login(t, leaf, "app")
	subscribe(t, atLeaf, "jobs")
	awaitInterest(t, hub, leaf, atLeaf)

	for name, tc := range map[string]struct{ subject, flags, remedy, newFlags string }{
		"system account":   {"news", as("app", single), "log in as a user of the system account", as("sys", single)},
		"monitoring":       {"news", as("app", single), "pass --monitor", as("app", single) + monitor(single)},
		"no list":          {"jobs", as("blind", single), "pass --monitor", monitor(single)},
		"keep the login":   {"jobs", as("worker", single), "keep this login, and add the monitoring URL", as("worker", single) + monitor(single)},
		"JetStream's API":  {"jobs", as("core", single), "publish to $JS.API.STREAM.LIST and $JS.API.CONSUMER.LIST.*", as("app", single)},
		"account":          {"both", monitor(single), "--account NAME", monitor(single) + " --account OTHER"},
		"account's name":   {"jobs", monitor(single) + " --account app", "check the name", monitor(single) + " --account APP"},
		"each server":      {"jobs", monitor(n2), "pass the monitoring URL of each server", monitor(n1, n2)},
		"no monitoring":    {"jobs", monitor(n2), "leave out --monitor and log in as a user of the system account", as("sys", n2)},
		"each URL":         {"jobs", as("app", n1), "pass the URL of each server", pair("app")},
		"may publish":      {"jobs", pair("mute"), "log in as a user who may publish to the subject", pair("app")},
		"each login":       {"jobs", pair("local"), "use a login that each server accepts", pair("app")},
		"removed address":  {"jobs", pair("app") + " -s " + freeAddress(t), "take it out of --server", pair("app")},
		"publisher's view": {"old", monitor(n1, n2), "with the publisher's server and login", as("app", n1)},
		"leaf node":        {"jobs", monitor(hub), "including leaf nodes and hubs", monitor(hub, leaf)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			awaitRemedy(t, tc.subject, tc.flags, tc.remedy)
			awaitReport(t, tc.subject, tc.newFlags, "OK without that remedy", func(r doctor.Report) bool {
				return r.Status == ok && !strings.Contains(r.Text(), tc.remedy)
			})
		})
	}
}

func TestRemedyForASubscriberThatDoesNotRead(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", `write_deadline: "1h"`+accounts("", ""))
	conn := testenv.MustGet[net.Conn](t)(net.Dial("tcp", s.Addr().String()))
	defer conn.Close()
	testenv.MustGet[int](t)(io.WriteString(conn, `CONNECT {"user":"app","pass":"p","verbose":false}`+"\r\nSUB jobs 1\r\n"))
	nc := login(t, s, "app")
	testenv.Eventually(t, "the server queues messages", func() bool {
		testenv.Must(t, nc.Publish("jobs", make([]byte, 1<<20)))
		testenv.Must(t, nc.FlushTimeout(testenv.Patience))
		return testenv.MustGet[*server.Connz](t)(s.Connz(&server.ConnzOptions{Sort: server.ByPending})).Conns[0].Pending > 8<<20
	})
	awaitRemedy(t, "jobs", monitor(s), "make it faster")
	testenv.Eventually(t, "a subscriber that hangs", func() bool {
		next := watch(t, "jobs", monitor(s))
		return testenv.PollFor(2*time.Second, func() bool { r := next(); return strings.Contains(r.Text(), "its program hangs") })
	})
	go io.Copy(io.Discard, conn) // ends with conn
	awaitCure(t, "jobs", monitor(s))
}

func TestRemediesForALostSubscriber(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", fmt.Sprintf("jetstream {store_dir: %q}", t.TempDir())+accounts("", "jetstream: enabled"))
	if _, err := natsclient.Connect(s.ClientURL(), nats.Name("billing"), nats.UserInfo("app", "wrong")); err == nil {
		t.Fatal("the server accepts a wrong password")
	}
	awaitRemedy(t, "jobs", monitor(s), "check its credentials")
	nc := login(t, s, "app", nats.Name("billing"), nats.NoReconnect())
	subscribe(t, nc, "jobs")
	awaitCure(t, "jobs", monitor(s))

	testenv.Must(t, s.DisconnectClientByID(testenv.MustGet[uint64](t)(nc.GetClientID())))
	awaitRemedy(t, "jobs", monitor(s), "check that its program runs")
	awaitMessage(t, s, "jobs", subscribe(t, login(t, s, "app", nats.Name("billing")), "jobs"))
	awaitCure(t, "jobs", monitor(s))

	awaitRemedy(t, "jobs", monitor(s), "store the subject in a stream and read from there, but not for requests")
	nc = login(t, s, "app")
	js := testenv.MustGet[nats.JetStreamContext](t)(nc.JetStream(nats.MaxWait(testenv.Patience)))
	testenv.MustGet[*nats.StreamInfo](t)(js.AddStream(&nats.StreamConfig{Name: "jobs"}))
	if reply := testenv.MustGet[*nats.Msg](t)(nc.Request("jobs", nil, testenv.Patience)); !strings.Contains(string(reply.Data), `"stream"`) {
		t.Errorf("the reply to a request is %q, want the stream's acknowledgement", reply.Data)
	}
	reader := testenv.MustGet[*nats.Subscription](t)(js.SubscribeSync("jobs"))
	testenv.MustGet[*nats.Msg](t)(reader.NextMsg(testenv.Patience))
}

func TestRemediesForAProbe(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", accounts("{user: mute, password: p, permissions: {publish: {deny: jobs}}}", ""))
	probe := func(flags string) string {
		src := connectDoctor(t, "jobs", flags+monitor(s)+" --account APP")
		snapshot := testenv.MustGet[*doctor.Snapshot](t)(src.takeSnapshot(t.Context()))
		snapshot.Probe = src.probe(t.Context())
		r := doctor.Diagnose("jobs", "APP", snapshot, nil)
		return r.Text()
	}
	received := subscribe(t, login(t, s, "app"), "jobs")
	for _, step := range []struct{ user, want string }{
		{"mute", "log in as a user who may publish to the subject"},
		{"sys", "log in as a user of the publishers' account"},
		{"app", "the server found a subscriber for the probe message"},
	} {
		testenv.Eventually(t, step.want, func() bool { return strings.Contains(probe(as(step.user, s)), step.want) })
	}
	testenv.Eventually(t, "the probe message", func() bool { return received() > 0 })
}
