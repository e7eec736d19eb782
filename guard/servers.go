package guard

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"vigil/guard/internal/natsprivate"
	"vigil/guard/internal/transport"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
)

// serverList is the guard's copy of nats.go's list of servers. The guard needs this copy while a
// write is blocked: the write holds nats.go's lock, so methods such as nats.Conn.Servers would
// wait.
type serverList struct {
	natsprivate.Pool
	hasTLS  bool   // nats.go uses TLS with the connected server
	inUse   string // URL of the connected server
	id      string // server_id of the connected server, empty if it is not known yet
	name    string // its server_name
	cluster string // the name of that server's cluster, or empty
}

// server describes the connected server.
func (l *serverList) server() lines.Server {
	return lines.Server{ServerID: liveness.ServerID{ID: l.id}, Cluster: l.cluster}
}

// learnServers copies the list of servers from nats.go. If a write is blocked, it waits until the
// write ends.
func (g *guard) learnServers(c *transport.Conn) {
	nc := g.client.Conn()
	pool := natsprivate.Servers(nc, natsprivate.Wait)
	if len(pool.Servers) == 0 {
		for _, s := range nc.Servers() {
			scheme, host, _ := strings.Cut(s, "://")
			pool.Servers = append(pool.Servers, &url.URL{Scheme: scheme, Host: host})
		}
	}
	known := serverList{
		Pool:    pool,
		hasTLS:  natsprivate.TLSVersion(nc) != "",
		name:    nc.ConnectedServerName(),
		inUse:   nc.ConnectedUrl(),
		cluster: nc.ConnectedClusterName(),
		id:      nc.ConnectedServerId(), // last: it is empty if nats.go has lost c meanwhile
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inUse == c && known.id != "" {
		g.known = known
		c.Identify(known.id, known.cluster)
	}
}

// targets returns all addresses of all servers, the best first. The address of the connection old
// comes last.
func (g *guard) targets(ctx context.Context, old *transport.Conn) []search.Target {
	// The program may have called SetServerPool since the last PONG.
	pool := natsprivate.Servers(g.client.Conn(), natsprivate.NoWait)
	g.mu.Lock()
	if len(pool.Servers) > 0 {
		g.known.Pool = pool
	}
	servers := g.known.Servers
	g.mu.Unlock()
	return g.targetsOf(ctx, servers, old.Address())
}

// targetsOf returns the addresses of servers by their rank, and within a rank in nats.go's order.
func (g *guard) targetsOf(
	ctx context.Context, servers []*url.URL, old string,
) (all []search.Target) {
	o := &g.client.Conn().Opts
	switch {
	case old == inProcess && len(servers) > 0:
		return []search.Target{{URL: servers[0], Address: inProcess}}
	case o.SkipHostLookup:
		for _, s := range servers {
			all = append(all, search.Target{URL: s, Address: s.Host})
		}
	default:
		all = g.resolver.Targets(ctx, servers, !o.NoRandomize)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	rankOf := g.rankingLocked(old)
	slices.SortStableFunc(all, func(a, b search.Target) int {
		return rankOf(a.Address) - rankOf(b.Address)
	})
	return all
}
