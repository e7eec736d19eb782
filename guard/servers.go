package guard

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"vigil/internal/client/search"
)

// serverList is the guard's copy of nats.go's list of servers. The guard needs this copy while a write is blocked: the
// write holds nats.go's lock, so methods such as nats.Conn.Servers would wait.
type serverList struct {
	serverPool
	hasTLS  bool   // nats.go uses TLS with the connected server
	inUse   string // URL of the connected server
	id      string // server_id of the connected server, empty if it is not known yet
	name    string // its server_name
	cluster string // the name of that server's cluster, or empty
}

// learnServers copies the list of servers from nats.go. If a write is blocked, it waits until the write ends.
func (g *guard) learnServers(c *conn) {
	pool := readPool(g.nc, true)
	if len(pool.servers) == 0 {
		for _, s := range g.nc.Servers() {
			scheme, host, _ := strings.Cut(s, "://")
			pool.servers = append(pool.servers, &url.URL{Scheme: scheme, Host: host})
		}
	}
	hasTLS, name := tlsVersion(g.nc) != "", g.nc.ConnectedServerName()
	inUse, cluster, id := g.nc.ConnectedUrl(), g.nc.ConnectedClusterName(), g.nc.ConnectedServerId()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inUse == c && id != "" {
		g.known = serverList{serverPool: pool, hasTLS: hasTLS, inUse: inUse, id: id, name: name, cluster: cluster}
		c.identify(id, cluster)
	}
}

// completeURL returns the URL for server that the program has given. A server that nats.go has discovered has none. It
// gets the login of the URL in use, as in nats.go.
func completeURL(server *url.URL, inUse string, given []string) string {
	hasDefaultPort := slices.Contains([]string{"4222", "80", "443"}, server.Port())
	for _, text := range given {
		if !strings.Contains(text, "://") {
			text = server.Scheme + "://" + text
		}
		u, err := url.Parse(text)
		if err == nil && (u.Host == server.Host || hasDefaultPort && u.Port() == "" && u.Hostname() == server.Hostname()) {
			return text
		}
	}
	discovered := *server
	if u, err := url.Parse(inUse); err == nil {
		discovered.User = u.User
	}
	return discovered.String()
}

// targets returns all addresses of all servers, the best first. The address of the connection old comes last.
func (g *guard) targets(ctx context.Context, old *conn) []search.Target {
	pool := readPool(g.nc, false) // the program may have called SetServerPool since the last PONG
	g.mu.Lock()
	if len(pool.servers) > 0 {
		g.known.serverPool = pool
	}
	servers := g.known.servers
	g.mu.Unlock()
	return g.targetsOf(ctx, servers, old)
}

// targetsOf returns the addresses of servers by their rank, and within a rank in nats.go's order.
func (g *guard) targetsOf(ctx context.Context, servers []*url.URL, old *conn) (all []search.Target) {
	switch {
	case old.address == inProcess && len(servers) > 0:
		return []search.Target{{URL: servers[0], Address: inProcess}}
	case g.nc.Opts.SkipHostLookup:
		for _, s := range servers {
			all = append(all, search.Target{URL: s, Address: s.Host})
		}
	default:
		all = g.resolver.Targets(ctx, servers, !g.nc.Opts.NoRandomize)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	rankOf := g.ranking(old.address)
	slices.SortStableFunc(all, func(a, b search.Target) int { return rankOf(a.Address) - rankOf(b.Address) })
	return all
}

// dialTimeout returns how long an attempt to dial address may take. timeout is the limit from nats.go's options. As in
// nats.go, the addresses of one host name share this limit.
//
// After a loss, until every address was tried once, the result is at most a round trip plus shortDialTimeout. nats.go
// holds its lock while it dials, and Publish waits for that lock. So a dead server must not delay the attempt to reach
// the next one.
func (g *guard) dialTimeout(address string, timeout time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	others := len(g.known.servers) - 1 // number of addresses, without the first one
	for _, addresses := range g.resolver.Known() {
		others += len(addresses) - 1
		if slices.Contains(addresses, address) {
			timeout /= time.Duration(len(addresses))
		}
	}
	hasUntriedAddress := g.current.Attempt > 0 && g.current.Attempt <= others // Attempt is 0 before a loss
	short := g.lostRTT + shortDialTimeout
	if hasUntriedAddress && (timeout == 0 || timeout > short) {
		return short
	}
	return timeout
}

const shortDialTimeout = 500 * time.Millisecond
