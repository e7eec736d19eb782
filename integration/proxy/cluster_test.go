package proxy_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
)

// The only login that the servers accept.
const user, password = "app", "sesame"

// withLogin returns the URL for a client.
func withLogin(url string) string {
	return strings.Replace(url, "nats://", "nats://"+user+":"+password+"@", 1)
}

// beServer runs a nats-server. Its arguments are ADDRESS [ROUTES [STORE]]. SIGTERM begins lame duck mode, in which it
// closes no client before the end of the test.
func beServer(args []string) error {
	fault.ExitWithParent()
	addr, err := net.ResolveTCPAddr("tcp", args[0])
	if err != nil {
		return err
	}
	o := &server.Options{
		ServerName: args[0], Host: addr.IP.String(), Port: addr.Port, Username: user, Password: password,
		LameDuckGracePeriod: 2 * testenv.Patience, LameDuckDuration: 3 * testenv.Patience,
	}
	if len(args) > 1 {
		o.Cluster, o.Routes = server.ClusterOpts{Name: "proxy", Host: o.Host, Port: routePort}, server.RoutesFromStr(args[1])
	}
	if len(args) > 2 {
		o.JetStream, o.StoreDir = true, args[2]
	}
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	s, err := natsserver.Run(o)
	if err != nil {
		return err
	}
	fmt.Println(s.ClientURL())
	<-terminated
	s.LameDuckShutdown()
	return nil
}

const routePort = 6222

// cluster is three nats-servers, each on a host of its own. All clients begin at the first one. It has no JetStream, so
// its failure causes no election, and takes no stream or consumer with it.
type cluster struct {
	sites     [3]*fault.Site
	processes [3]*fault.Process
	stores    [3]string // empty without JetStream
}

func startCluster(t *testing.T, hasStreams bool) *cluster {
	t.Helper()
	c := new(cluster)
	for i := range c.sites {
		if hasStreams && i > 0 {
			c.stores[i] = t.TempDir()
		}
		site, err := fault.NewSite(fault.PacketsDropped)
		testenv.NeedHosts(t, err)
		t.Cleanup(func() { testenv.Must(t, site.Close()) })
		c.sites[i] = site
	}
	buildPrograms() // before any flow uses the CPUs
	c.startServers(t)
	return c
}

// startServers starts the servers, and waits until each one announces all three.
func (c *cluster) startServers(t *testing.T) {
	t.Helper()
	var routes []string
	for _, site := range c.sites[1:] { // JetStream expects as many servers as there are routes
		host, _, _ := net.SplitHostPort(site.Addr())
		routes = append(routes, fmt.Sprintf("nats-route://%s:%d", host, routePort))
	}
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	for i := len(c.sites) - 1; i >= 0; i-- { // a route to a server that has not started waits 1 s for its next attempt
		args := []string{"server", fault.AddrPlaceholder, strings.Join(routes, ",")}
		if c.stores[i] != "" {
			args = append(args, c.stores[i])
		}
		c.processes[i] = testenv.MustGet[*fault.Process](t)(c.sites[i].Start(ctx, fault.Command{Args: args}))
	}
	for i := range c.sites {
		nc := connect(t, c.url(i))
		testenv.Eventually(t, "the routes", func() bool { return len(nc.Servers()) == len(c.sites) })
		nc.Close()
	}
}

func (c *cluster) url(i int) string { return "nats://" + c.sites[i].Addr() }

func (c *cluster) urls() string { return c.url(0) + "," + c.url(1) + "," + c.url(2) }

// connect connects the test itself.
func connect(t testing.TB, url string) *nats.Conn {
	t.Helper()
	nc := testenv.MustGet[*nats.Conn](t)(natsserver.Connect(withLogin(url), nats.NoReconnect()))
	t.Cleanup(nc.Close)
	return nc
}
