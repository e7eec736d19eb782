//go:build slow

package doctorcmd

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/internal/doctor"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
)

// In these tests, permissions between the servers also stop the doctor's requests.

// verdict has the arguments of expect.
type verdict struct {
	subject, flags string
	status         doctor.Level
	want           string
}

// expectAll checks the verdicts in parallel, because the doctor waits for the unlisted servers.
func expectAll(t *testing.T, verdicts map[string]verdict) {
	for name, v := range verdicts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			expect(t, v.subject, v.flags, v.status, v.want)
		})
	}
}

const (
	onlyPublic   = `permissions {import: ["public", "_INBOX.>"], export: ["public", "_INBOX.>"]}`
	unlistedPeer = "not seen: whether a server of the cluster is missing"
	unseenLeaf   = "not seen: the clients and permissions at "
)

func TestDoctorUnannouncedPeer(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.11", "a trace")
	n1, n2 := startPair(t, "no_advertise: true, "+onlyPublic, "no_advertise: true")
	nc := login(t, n2, "app")
	subscribe(t, nc, "jobs.a", "public")
	awaitInterest(t, n1, n2, nc)
	both := as("app", n2) + " -s " + n1.ClientURL()
	expectAll(t, map[string]verdict{
		"one URL":  {"jobs.a", as("app", n2), ok, unlistedPeer},
		"wildcard": {"jobs.*", both, ok, unlistedPeer},
		"stopped":  {"jobs.a", both, unknown, "published at n1 may not reach"},
		"allowed":  {"public", both, ok, ""},
	})
}

// Two servers answer. Only its announced address shows the third one.
func TestDoctorUnreachablePeer(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.11", "a trace")
	n1, n2 := startPairWith(t, accounts("", ""), accounts("", ""))
	address := fmt.Sprint("127.0.0.1:", testenv.Port(t))
	n3 := startServer(t, "n3", accounts("", "")+fmt.Sprintf(`client_advertise: %q
		cluster {name: c, listen: "127.0.0.1:-1", pool_size: -1, routes: ["nats://%s"], %s}`, address, n1.ClusterAddr(), onlyPublic))
	nc := login(t, n1, "app")
	subscribe(t, nc, "jobs")
	awaitInterest(t, n2, n1, nc)
	awaitInterest(t, n3, n1, nc)
	next := watch(t, "jobs", as("app", n1))
	expectOfPair(t, next, ok, "not seen: traces at "+address)
	natsserver.Stop(n3)
	testenv.Eventually(t, "the doctor forgets n3", func() bool { r := next(); return !strings.Contains(r.Text(), address) })
}

// startLeaf starts a hub, and a leaf node that logs in there with these permissions.
func startLeaf(t *testing.T, permissions string) (hub, leaf *server.Server) {
	t.Helper()
	address := fmt.Sprint("127.0.0.1:", testenv.Port(t))
	hub = startServer(t, "hub", fmt.Sprintf("leafnodes {listen: %q}", address)+accounts("{user: shop, password: p, permissions: {"+permissions+"}}", ""))
	return hub, startServer(t, "shop", fmt.Sprintf(`leafnodes {remotes: [{url: "nats://shop:p@%s", account: APP}]}`, address)+accounts("", ""))
}

func TestDoctorUnlistedLeaf(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.15", "a list of all clients that includes the leaf connections")
	hub, leaf := startLeaf(t, `publish: ["public.*", "_INBOX.>"], subscribe: ["public.*", "_INBOX.>"]`)
	atHub, atLeaf := login(t, hub, "app"), login(t, leaf, "app")
	up, down := subscribe(t, atHub, "up", "public.up"), subscribe(t, atLeaf, "down", "public.down")
	subscribe(t, login(t, hub, "sys"), "audit")
	awaitInterest(t, hub, leaf, atLeaf, "down", "public.down")
	awaitInterest(t, leaf, hub, atHub, "up", "public.up")
	if up() != 1 || down() != 1 {
		t.Fatalf("%d and %d messages have arrived, want 1 and 1", up(), down())
	}
	fromHub, fromLeaf := as("app", hub)+" -s "+leaf.ClientURL(), as("app", leaf)+" -s "+hub.ClientURL()
	expectAll(t, map[string]verdict{
		"only the hub":   {"up", as("app", hub), ok, unseenLeaf + "shop"},
		"only the leaf":  {"down", as("app", leaf), ok, unseenLeaf + "the hub of shop"},
		"stopped up":     {"up", fromHub, unknown, "published at shop may not reach"},
		"stopped down":   {"down", fromLeaf, unknown, "published at hub may not reach"},
		"allowed up":     {"public.up", fromHub, ok, ""},
		"allowed down":   {"public.down", fromLeaf, ok, ""},
		"far subscriber": {"public.down", fromHub, ok, unseenLeaf + "shop"},
		"system account": {"up", as("sys", hub), ok, unseenLeaf + "shop"},
		"other account":  {"audit", monitor(hub), ok, ""},
		"both monitored": {"public.up", monitor(hub, leaf), ok, ""},
	})
}

func TestDoctorLeafOfBrokers(t *testing.T) {
	t.Parallel()
	start := func(cfg broker.Config) (*broker.Broker, *nats.Conn) {
		cfg.Host, cfg.Port = "127.0.0.1", broker.RandomPort
		b := testenv.MustGet[*broker.Broker](t)(broker.Start(cfg))
		t.Cleanup(func() { testenv.Must(t, b.Shutdown(context.Background())) })
		nc := testenv.MustGet[*nats.Conn](t)(natsclient.Connect(b.URL()))
		t.Cleanup(nc.Close)
		return b, nc
	}
	hub, atHub := start(broker.Config{LeafPort: &broker.LeafPort{Host: "127.0.0.1", Port: broker.RandomPort, DetectionTime: time.Minute}})
	leaf, atLeaf := start(broker.Config{LeafRemotes: []broker.LeafRemote{{
		URLs: []string{"nats://" + hub.LeafAddr().String()}, DenyExports: []string{"up"}, DenyImports: []string{"down"}, DetectionTime: time.Minute,
	}}})
	up, down := subscribe(t, atHub, "up", "public.up"), subscribe(t, atLeaf, "down", "public.down")
	testenv.Eventually(t, "messages in both directions", func() bool {
		testenv.Must(t, atLeaf.Publish("public.up", nil))
		testenv.Must(t, atHub.Publish("public.down", nil))
		return up() > 0 && down() > 0
	})
	toHub, toLeaf := " -s "+hub.URL(), " -s "+leaf.URL()
	expectAll(t, map[string]verdict{
		"only the hub":   {"up", toHub, ok, unseenLeaf},
		"only the leaf":  {"down", toLeaf, ok, unseenLeaf},
		"stopped up":     {"up", toHub + toLeaf, unknown, "may not reach"},
		"stopped down":   {"down", toLeaf + toHub, unknown, "may not reach"},
		"allowed up":     {"public.up", toHub + toLeaf, ok, ""},
		"allowed down":   {"public.down", toLeaf + toHub, ok, ""},
		"far subscriber": {"public.down", toHub + toLeaf, ok, ""},
	})
}

// The Docker image of nats-server has a cluster block without routes.
func TestDoctorSingleServerWithClusterBlock(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", `cluster {name: c, listen: "127.0.0.1:-1"}`+accounts("", ""))
	subscribe(t, login(t, s, "app"), "jobs.a")
	expect(t, "jobs.a", as("app", s), ok, unlistedPeer)
	expect(t, "jobs.*", as("app", s), ok, unlistedPeer)
	expect(t, "other.*", as("app", s), unknown, "no subscriber to other.*")
}

// A leaf node reports a cluster name, but has no peer.
func TestDoctorSingleLeafIsNoCluster(t *testing.T) {
	t.Parallel()
	s := startServer(t, "shop", fmt.Sprintf(`leafnodes {remotes: [{url: "nats://127.0.0.1:%d"}]}`, testenv.Port(t))+accounts("", ""))
	subscribe(t, login(t, s, "app"), "jobs")
	expect(t, "jobs", as("app", s), ok, "")
}

// The hub also answers the request for the user, and is sometimes faster. A client of the leaf node that answers like the
// hub is faster more often.
func TestDoctorUserAtLeafNode(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.10", "a report of the user")
	hub, leaf := startLeaf(t, `publish: {deny: jobs}`)
	awaitInterest(t, leaf, hub, login(t, hub, "app"))
	nc := login(t, leaf, "app")
	_, err := nc.Subscribe("$SYS.REQ.USER.INFO", func(m *nats.Msg) {
		_ = m.Respond([]byte(`{"server":{"name":"hub"},"data":{"user":"shop"}}`)) // the doctor needs no such answer
	})
	testenv.Must(t, err)
	src := connectDoctor(t, "jobs", as("app", leaf))
	for range 500 {
		if user := doctor.CurrentUser(t.Context(), src.watchedAsk); user == nil || user.Name != "app" {
			t.Fatalf("the user is %+v, want app", user)
		}
	}
}
