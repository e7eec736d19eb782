//go:build slow

package proxy_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/lines"
	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

var (
	coreTasks = []string{"publish", "request", "respond"}
	coreFlows = []flow{feed, published, replies, responses}
	allTasks  = slices.Concat(coreTasks, []string{"pull", "watch"})
	allFlows  = slices.Concat(coreFlows, []flow{pulled, watched})
)

// startAllFlows returns when all flows of all clients pass the first server.
func startAllFlows(t *testing.T) (cluster.Cluster, *partner, []*client) {
	t.Helper()
	servers := startCluster(t, true)
	p := startPartner(t, servers)
	p.store(t)
	clients := startClients(t, servers, allTasks...)
	p.serve(t, clients)
	for _, c := range clients {
		c.awaitFlows(t, time.Time{}, allFlows...)
	}
	return servers, p, clients
}

// After a power loss, all flows continue at another server. Messages are missed only in the deaf window of the log.
func TestPowerLoss(t *testing.T) {
	t.Parallel()
	servers, p, clients := startAllFlows(t)
	testenv.Must(t, servers[0].Site.Vanish())
	lostAt := time.Now()
	for _, c := range clients {
		t.Run(c.name, func(t *testing.T) {
			resumed := c.awaitResume(t, lostAt)
			c.awaitFlows(t, resumed.DeafTo, allFlows...)
			if resumed.Server == servers[0].URL() || resumed.DeafFrom.After(lostAt) {
				t.Errorf("the first server lost power at %v, but the log has %+v", lostAt, resumed)
			}
			c.checkOrder(t, coreFlows...)
			if c.checkMissed(t, feed, p.messages(feed)) == 0 || c.checkMissed(t, published, c.messages(sent)) == 0 {
				t.Error("the power loss has cost no message: the client was not at the first server")
			}
			c.checkStored(t, p.last(pulled).n)
			c.checkStayed(t)
			c.checkSecondAddress(t)
		})
	}
}

// When a server in lame duck mode closes a connection, all flows continue at another server.
func TestLameDuck(t *testing.T) {
	t.Parallel()
	servers, p, clients := startAllFlows(t)
	began := time.Now()
	testenv.Must(t, servers[0].Process.Terminate())
	for _, c := range clients {
		t.Run(c.name, func(t *testing.T) {
			resumed := c.awaitResume(t, began)
			c.awaitFlows(t, resumed.DeafTo, allFlows...)
			if resumed.Server == servers[0].URL() || resumed.Cause != connection.CauseLameDuck.String() {
				t.Errorf("the first server is in lame duck mode, but the log has %+v", resumed)
			}
			c.checkOrder(t, feed, replies, responses) // messages through the new server can overtake those through the old one
			c.checkMissed(t, feed, p.messages(feed))
			c.checkMissed(t, published, c.messages(sent))
			c.checkStored(t, p.last(pulled).n)
			c.checkStayed(t)
			c.checkSecondAddress(t)
		})
	}
}

// While all servers are stopped, the proxy refuses its client. The client must continue to try.
func TestRestart(t *testing.T) {
	t.Parallel()
	servers := startCluster(t, false)
	p := startPartner(t, servers)
	clients := startClients(t, servers, coreTasks...)
	p.serve(t, clients)
	for _, c := range clients {
		c.awaitFlows(t, time.Time{}, coreFlows...)
	}
	p.stop()
	// The clients' server is the last. Otherwise a kill could cut their next login, which nats.go reports as an error.
	for _, s := range slices.Backward(servers[:]) {
		s.Process.Kill()
	}
	for _, c := range clients {
		c.await(t, "a refused reconnect", func() bool { return strings.Contains(c.sidecar.logText(), "finds no NATS server") })
	}
	servers.Start()
	servers.AwaitAnnounced(login)
	p.resume(t, servers)
	p.serve(t, clients)
	servedAt := time.Now()
	for _, c := range clients {
		c.awaitFlows(t, servedAt, coreFlows...)
		c.checkStayed(t)
	}
}

// Without any server, the proxy keeps the client's connection until a restarted server answers. The client must then
// connect again. One deaf window covers the whole time.
func TestNoServer(t *testing.T) {
	testenv.NeedLong(t)
	t.Parallel()
	servers := startCluster(t, false)
	p := startPartner(t, servers)
	clients := startClients(t, servers, coreTasks...)
	p.serve(t, clients)
	for _, c := range clients {
		c.awaitFlows(t, time.Time{}, coreFlows...)
	}
	for _, s := range servers {
		testenv.Must(t, s.Site.Cut(fault.Both))
	}
	lostAt := time.Now()
	p.stop()
	time.Sleep(3 * lines.MaxSearch) // the length of the fault
	for _, s := range servers {
		testenv.Must(t, s.Site.Restore())
	}
	backAt := time.Now()
	servers.Start()
	servers.AwaitAnnounced(login)
	p.resume(t, servers)
	p.serve(t, clients)
	servedAt := time.Now()
	for _, c := range clients {
		t.Run(c.name, func(t *testing.T) {
			resumed := c.awaitResume(t, lostAt)
			c.awaitFlows(t, servedAt, coreFlows...)
			if resumed.DeafFrom.After(lostAt) || resumed.DeafTo.Before(backAt) {
				t.Errorf("there was no server from %v to %v, but the log has %+v", lostAt, backAt, resumed)
			}
			c.checkOrder(t, coreFlows...)
			c.checkStayed(t)
		})
	}
}

// checkOrder checks that the numbers of each flow only rise.
func (c *client) checkOrder(t *testing.T, flows ...flow) {
	t.Helper()
	for _, f := range flows {
		previous := 0
		for _, m := range c.messages(f) {
			if m.n <= previous {
				t.Errorf("%s: %d has arrived after %d", f, m.n, previous)
				break
			}
			previous = m.n
		}
	}
}

// missed returns the messages of all that have not arrived, from the first to the last one that has.
func missed(all, arrived []message) []message {
	has := make(map[int]bool)
	for _, m := range arrived {
		has[m.n] = true
	}
	first, last := arrived[0].n, arrived[len(arrived)-1].n
	return slices.DeleteFunc(slices.Clone(all), func(m message) bool { return has[m.n] || m.n < first || m.n > last })
}

// checkMissed checks that each missed message of a flow was sent in a deaf window, and returns their number.
func (c *client) checkMissed(t *testing.T, f flow, all []message) int {
	t.Helper()
	// A message that was sent shortly before the window may still have been in its sender's buffer, or on a route.
	const transit = 500 * time.Millisecond
	gone, windows := missed(all, c.messages(f)), c.sidecar.deafWindows()
	for _, m := range gone {
		if !slices.ContainsFunc(windows, func(e event) bool { return m.at.After(e.DeafFrom.Add(-transit)) && m.at.Before(e.DeafTo) }) {
			t.Errorf("%s: %d was sent at %v and missed, outside the deaf windows %+v", f, m.n, m.at, windows)
			break
		}
	}
	t.Logf("%s: %d missed", f, len(gone))
	return len(gone)
}

// checkStored waits for the stored messages up to last. The pull consumer must get each at least once. The watch must get
// each exactly once, in order.
func (c *client) checkStored(t *testing.T, last int) {
	t.Helper()
	c.await(t, "all messages of the pull consumer", func() bool {
		has := make(map[int]bool)
		for _, m := range c.messages(pulled) {
			if m.n <= last {
				has[m.n] = true
			}
		}
		return len(has) == last
	})
	c.await(t, "the latest value of the watch", func() bool { return c.last(watched).n >= last })
	for i, m := range c.messages(watched) {
		if m.n != i+1 {
			t.Errorf("value %d of the watch is %d", i+1, m.n)
			break
		}
	}
}

// checkStayed checks that the client knows only its proxy, although it can reach the servers. Its password
// must work at the proxy's second address, and must not be in the log.
func (c *client) checkStayed(t *testing.T) {
	t.Helper()
	var addresses, problems []string
	c.await(t, "the line reconnected", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		addresses, problems = slices.Concat(c.reconnects, c.known), c.problems
		return len(c.reconnects) > 0
	})
	for _, address := range addresses {
		if !strings.HasPrefix(address, "127.0.0.1:") {
			t.Errorf("the client knows %s, and can leave the proxy", address)
		}
	}
	if log := c.sidecar.logText(); strings.Contains(log, password) || strings.Contains(log, "Authorization") {
		t.Error("the proxy's log has the password, or a refused login")
	}
	if len(problems) > 0 {
		t.Errorf("the program has printed %q", problems)
	}
}

// checkSecondAddress checks that the client has used the proxy's second address if, and only if, it needs one.
func (c *client) checkSecondAddress(t *testing.T) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	hasUsed := slices.ContainsFunc(c.reconnects, func(address string) bool { return "nats://"+address != c.sidecar.url })
	if hasUsed != c.needsSecondAddress {
		t.Errorf("the client has reconnected from %s to %q; want a second address: %t", c.sidecar.url, c.reconnects, c.needsSecondAddress)
	}
}
