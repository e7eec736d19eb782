package guard

import (
	"context"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"vigil/internal/client/liveness"
	"vigil/internal/client/standby"
)

// serverList is the guard's copy of nats.go's list of servers. The guard needs this copy while a write is blocked: the
// write holds nats.go's lock, so methods such as nats.Conn.Servers would wait.
type serverList struct {
	servers []*url.URL // only scheme, host and port
	inUse   string     // URL of the connected server
	id      string     // server_id of the connected server, empty if it is not known yet
	cluster string     // the name of that server's cluster, or empty
}

// learnServers copies the list of servers from nats.go. If a write is blocked, it waits until the write ends.
func (g *guard) learnServers(c *conn) {
	var servers []*url.URL
	for _, s := range g.nc.Servers() {
		scheme, host, _ := strings.Cut(s, "://")
		servers = append(servers, &url.URL{Scheme: scheme, Host: host})
	}
	inUse, cluster, id := g.nc.ConnectedUrl(), g.nc.ConnectedClusterName(), g.nc.ConnectedServerId()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inUse == c && id != "" {
		g.known.servers, g.known.inUse, g.known.id, g.known.cluster = servers, inUse, id, cluster
	}
}

// loginURL returns the URL with which nats.go logs in to a server of the list. It may have a password or a token.
func (g *guard) loginURL(server *url.URL) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	o := g.hooks.options
	return completeURL(server, g.known.inUse, slices.Concat(o.Servers, []string{o.Url}))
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

// idOf returns the ID of the server to which c is connected.
func (g *guard) idOf(c *conn) liveness.ServerID {
	g.mu.Lock()
	defer g.mu.Unlock()
	return liveness.ServerID{Address: addressOf(c.Conn), ID: g.known.id}
}

// preferOtherServer makes nats.go dial a server other than the one in use next, without a delay. If there is no other,
// nats.go dials the same one.
func (g *guard) preferOtherServer() {
	g.mu.Lock()
	defer g.mu.Unlock()
	inUse, err := url.Parse(g.known.inUse)
	for _, s := range g.known.servers {
		g.nextServer = &candidate{Candidate: standby.Candidate{Target: standby.Target{URL: s}}}
		if err != nil || s.Host != inUse.Host { // else continue: there may be another one
			return
		}
	}
}

// targets returns all addresses of all servers, in nats.go's order, except that the address of the stale connection
// old comes last.
func (g *guard) targets(ctx context.Context, old *conn) (all []standby.Target) {
	g.mu.Lock()
	servers := g.known.servers
	g.mu.Unlock()
	switch {
	case old.address == inProcess && len(servers) > 0:
		return []standby.Target{{URL: servers[0], Address: inProcess}}
	case g.nc.Opts.SkipHostLookup:
		for _, s := range servers {
			all = append(all, standby.Target{URL: s, Address: s.Host})
		}
	default:
		all = g.resolver.Targets(ctx, servers, !g.nc.Opts.NoRandomize)
	}
	isOld := func(t standby.Target) bool { return eventName(t.Address) == old.address }
	slices.SortStableFunc(all, func(a, b standby.Target) int {
		switch {
		case isOld(a) == isOld(b):
			return 0
		case isOld(a):
			return 1
		}
		return -1
	})
	return all
}

// dialTimeout returns how long an attempt to dial address may take. timeout is the limit from nats.go's options. As in
// nats.go, the addresses of one host name share this limit.
//
// After a loss, until every address was tried once, the result is at most a round trip plus shortDialTimeout. nats.go
// holds its lock while it dials, and Publish waits for that lock. So a dead server must not delay the attempt to reach
// the next one.
func (g *guard) dialTimeout(address string, timeout time.Duration) time.Duration {
	host, _, _ := net.SplitHostPort(address)
	g.mu.Lock()
	defer g.mu.Unlock()
	others := len(g.known.servers) - 1 // number of addresses, without the first one
	for _, hosts := range g.resolver.Known() {
		others += len(hosts) - 1
		if slices.Contains(hosts, host) {
			timeout /= time.Duration(len(hosts))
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
