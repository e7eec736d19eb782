//go:build slow

package migration_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
)

// hub is a member of a cluster that accepts leaf nodes.
type hub struct {
	*cluster.Server
	leafAddr, httpAddr string
}

// hubCluster is three nats-servers, each in its own process.
type hubCluster []*hub

// hubConfig has the parts of the hubs' configuration that differ between tests.
type hubConfig struct {
	users     string // of the account APP, in addition to app with the password secret
	tls       string // for clients and leaf nodes
	jetStream bool
	delay     time.Duration // between the members
	operator  string        // the keys for accounts from JWTs, in place of the account APP
}

// newHubs starts a cluster. mode is OnLoopback, or fault.PacketsDropped for a host for each member.
func newHubs(t *testing.T, mode fault.Mode, config hubConfig) hubCluster {
	t.Helper()
	c := make(hubCluster, cluster.Size)
	accounts := cmp.Or(config.operator, "accounts { APP { jetstream: enabled, users: [ { user: app, password: secret }, "+config.users+" ] } }")
	settings := func(i int, s *cluster.Server) string {
		c[i] = &hub{Server: s, leafAddr: s.NewAddr(), httpAddr: s.NewAddr()}
		text := fmt.Sprintf(`server_name: hub%d, http: %q
			leafnodes { listen: %q, authorization { timeout: 60 }, %s }
			authorization { timeout: 60 }
			%s
			%[4]s
			`, i, c[i].httpAddr, c[i].leafAddr, config.tls, accounts)
		if config.jetStream {
			text += fmt.Sprintf("jetstream { store_dir: %q, domain: hub }", s.StoreDir())
		}
		return text
	}
	cluster.Start(t, cluster.Config{OnLoopback: mode == rig.OnLoopback, NoLocal: true, NoPool: true, RouteDelay: config.delay, Settings: settings})
	return c
}

// writeConfig writes a configuration file and returns its path.
func writeConfig(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "server.conf")
	testenv.Must(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// monitor reads a page of the hub's monitoring, and reports whether that has succeeded.
func (h *hub) monitor(path string, page any) bool {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://" + h.httpAddr + path)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return json.NewDecoder(response.Body).Decode(page) == nil
}

// awaitRoutes waits until each member is connected to the others.
func (c hubCluster) awaitRoutes() {
	cluster.Cluster{c[0].Server, c[1].Server, c[2].Server}.AwaitRoutes()
}

// awaitLeaf waits until exactly one hub has a connection from the named leaf node. It returns the index of this hub,
// and the port of the leaf node, which identifies the connection.
func (c hubCluster) awaitLeaf(t *testing.T, name string) (index, port int) {
	t.Helper()
	testenv.Eventually(t, "the leaf connection of "+name, func() bool {
		found := 0
		for i, h := range c {
			var page server.Leafz
			if !h.monitor("/leafz", &page) {
				return false
			}
			for _, leaf := range page.Leafs {
				if leaf.Name == name {
					index, port, found = i, leaf.Port, found+1
				}
			}
		}
		return found == 1
	})
	return index, port
}

// leafURLs returns the key urls of a remote. prefix is the part of each URL before the address.
func (c hubCluster) leafURLs(prefix string) string {
	var urls []string
	for _, h := range c {
		urls = append(urls, strconv.Quote(prefix+h.leafAddr))
	}
	return "urls: [" + strings.Join(urls, ", ") + "]"
}

// withPassword is the prefix of URLs for the user app.
const withPassword = "nats://app:secret@"

// leafNode is a process of vigil broker.
type leafNode struct {
	*rig.Program
	file, url string
}

// newLeaf starts a broker with this name. more is the rest of its configuration.
func newLeaf(t *testing.T, name, more string) *leafNode {
	t.Helper()
	l := &leafNode{file: writeConfig(t, fmt.Sprintf("server_name: %s, listen: 127.0.0.1:%d\n%s\n", name, testenv.Port(t), more))}
	l.start(t)
	return l
}

// remote returns the configuration of a leaf node with one remote.
func remote(keys ...string) string {
	return "leafnodes { remotes: [ { " + strings.Join(keys, ", ") + " } ] }\n"
}

func (l *leafNode) start(t *testing.T) {
	t.Helper()
	l.Program = rig.StartProgram(t, nil, "vigil", "broker", "-c", l.file)
	l.url, _ = l.Out.AwaitLine(t, 0, "nats://")
}

// restart kills the broker, and starts it again.
func (l *leafNode) restart(t *testing.T) {
	t.Helper()
	testenv.Must(t, l.Cmd.Process.Kill())
	<-l.Ended
	l.start(t)
}

// connectTo connects nats.go to one server. The client reconnects only to this server.
func connectTo(t *testing.T, url string, options ...nats.Option) *nats.Conn {
	t.Helper()
	conn, err := nats.Connect(url, append(options, nats.IgnoreDiscoveredServers(), nats.Timeout(testenv.Patience),
		nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond), nats.ReconnectJitter(0, 0))...)
	testenv.Must(t, err)
	t.Cleanup(conn.Close)
	return conn
}

// bothWays has a client of the leaf node and a client of a hub. Each answers the requests of the other.
type bothWays struct {
	conns    [2]*nats.Conn
	subjects [2]string
}

func newBothWays(t *testing.T, atLeaf, atHub *nats.Conn) bothWays {
	t.Helper()
	b := bothWays{conns: [2]*nats.Conn{atLeaf, atHub}}
	for i, conn := range b.conns {
		b.subjects[i] = nats.NewInbox()
		_, err := conn.Subscribe(b.subjects[i], func(m *nats.Msg) { _ = m.Respond(nil) }) // await sends another request
		testenv.Must(t, err)
	}
	return b
}

// await waits until a request in each direction is answered. It does not wait for one answer before the next request,
// so a lost request does not make the measured time longer.
func (b bothWays) await(t *testing.T) {
	t.Helper()
	for i, conn := range b.conns {
		replies, err := conn.SubscribeSync(nats.NewInbox())
		testenv.Must(t, err)
		testenv.Eventually(t, "an answer over the leaf connection", func() bool {
			if _, err := replies.NextMsg(time.Millisecond); err == nil {
				return true
			}
			testenv.Must(t, conn.PublishRequest(b.subjects[1-i], replies.Subject, nil))
			return false
		})
		testenv.Must(t, replies.Unsubscribe())
	}
}
