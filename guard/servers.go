package guard

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/natsprivate"
	"vigil/guard/internal/transport"
	"vigil/internal/failover/lines"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/search"
)

// poolCopy is the guard's copy of nats.go's list of servers. The guard needs this copy while a
// write is blocked: the write holds nats.go's lock, so methods such as nats.Conn.Servers would
// wait.
type poolCopy struct {
	natsprivate.Pool
	hasTLS  bool   // nats.go uses TLS with the connected server
	inUse   string // URL of the connected server
	id      string // server_id of the connected server, empty if it is not known yet
	name    string // its server_name
	cluster string // the name of that server's cluster, or empty
}

// server describes the connected server.
func (l *poolCopy) server() lines.Server {
	return lines.Server{ID: l.id, Cluster: l.cluster}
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
	known := poolCopy{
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

// The ranks of addresses for the next connection, the best first.
const (
	rankSecondLine = iota // the other servers already send the messages of guard.Subscribe there
	rankOther
	rankSilent // its routes may still hold messages that the program has got
	rankOld    // of the connection that is replaced
)

// serverOrder has the facts that change nats.go's order of servers. Its addresses have the form of
// eventName.
type serverOrder struct {
	silent    liveness.SilentServers
	hasSilent bool                   // a server was ever added to silent
	silentIDs liveness.SilentServers // by server_id, from the beginning of the silence

	lost *transport.Conn // the last transport that was lost, until plan is made for it
	plan []search.Target // nats.go tries each of these once, and then chooses itself
}

// avoidServer makes the server of c, which is silent, the last choice for a while.
func (g *guard) avoidServer(c *transport.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.order.silent.Add(c.Address(), time.Now())
	g.order.hasSilent = true
}

// recordSilence is called when c becomes stale. A later change to its server has a longer deaf
// window.
func (g *guard) recordSilence(c *transport.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.order.silentIDs.Add(c.Server().ID, c.DeafFrom())
}

// secondLineAddressLocked returns the address of the second line, or "" if none works.
func (g *guard) secondLineAddressLocked() string {
	x := g.driver.spare
	if g.current.SecondLine == "" || x == nil || x.HasFailed() {
		return ""
	}
	return x.Transport.Address()
}

// rankingLocked returns a function that ranks a host and port. That function needs mu, too. old may
// be empty.
func (g *guard) rankingLocked(old string) func(address string) int {
	second := g.secondLineAddressLocked()
	now := time.Now()
	return func(address string) int {
		switch name := eventName(address); {
		case name == old:
			return rankOld
		case name == second:
			return rankSecondLine
		case g.order.silent.Has(name, now):
			return rankSilent
		}
		return rankOther
	}
}

// planReconnect makes the plan, once after each loss. It stays empty if there is no reason to
// change nats.go's order.
func (g *guard) planReconnect(servers []*url.URL) {
	g.mu.Lock()
	lost := g.order.lost
	hasAnswer := g.hasCandidateAddressLocked() // a lookup must not delay that server
	mayDiffer := g.order.hasSilent || g.secondLineAddressLocked() != ""
	g.mu.Unlock()
	if lost == nil || hasAnswer || !mayDiffer {
		return
	}
	all := g.targetsOf(context.Background(), servers, lost.Address())
	g.mu.Lock()
	defer g.mu.Unlock()
	g.order.lost = nil
	rankOf := g.rankingLocked("")
	hasSpecialRank := func(t search.Target) bool { return rankOf(t.Address) != rankOther }
	if !slices.ContainsFunc(all, hasSpecialRank) {
		return
	}
	g.order.plan = slices.DeleteFunc(all, func(t search.Target) bool {
		return rankOf(t.Address) == rankSilent || eventName(t.Address) == lost.Address()
	})
}

func (g *guard) hasCandidateAddressLocked() bool {
	return g.candidate != nil && g.candidate.Address != ""
}

// followPlan is called when nats.go chooses one of servers. It makes the next address of the plan
// the candidate, unless a search has found one.
func (g *guard) followPlan(servers []*url.URL) {
	g.planReconnect(servers)
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.order.plan) > 0 && !g.hasCandidateAddressLocked() {
		t := g.order.plan[0]
		g.order.plan = g.order.plan[1:]
		if hasHost(servers, t.URL.Host) {
			g.candidate = &candidate{Target: t}
		}
	}
}

// preferOtherServer makes nats.go dial a server other than the one in use next, without a delay. If
// there is no other, nats.go dials the same one. followPlan replaces this choice if the ranks of
// the addresses differ.
func (g *guard) preferOtherServer() {
	g.mu.Lock()
	defer g.mu.Unlock()
	inUse, err := url.Parse(g.known.inUse)
	var next *candidate
	for _, s := range g.known.Servers {
		next = &candidate{URL: s}
		if err != nil || s.Host != inUse.Host {
			break
		}
	}
	g.setCandidateLocked(next)
}

// hookServerChoice makes nats.go dial the guard's candidate without a delay.
func (g *guard) hookServerChoice(o *nats.Options) {
	if o.MaxReconnect == 0 { // nats.go then tries each server once; a chooser would change that
		return
	}
	c, own := &chooser{guard: g}, o.ReconnectToServerCB
	o.ReconnectToServerCB = func(servers []nats.Server, info nats.ServerInfo) (*nats.Server, time.Duration) {
		c.setServers(servers)
		if own != nil {
			if choice, delay := own(servers, info); choice != nil {
				return choice, delay
			}
		}
		if i := c.choose(); i >= 0 {
			return &servers[i], 0
		}
		return nil, 0
	}
}

// chooser chooses the server for each attempt to reconnect. nats.go's lock guards it.
//
// With a chooser, nats.go removes a server from its list when that server has reached
// MaxReconnects. It then cannot find the server that follows the removed one, and would close the
// connection for good. So the chooser must choose after a removal.
type chooser struct {
	guard      *guard
	servers    []*url.URL
	nearLimit  []string // the hosts among them that have one attempt left
	hasRemoved bool     // nats.go has removed a server since the previous attempt
}

// setServers is called before each attempt.
func (c *chooser) setServers(servers []nats.Server) {
	wereNearLimit := c.nearLimit
	c.servers = nil
	c.nearLimit = nil
	for _, s := range servers {
		c.servers = append(c.servers, s.URL)
		if s.Reconnects+1 == c.guard.hooks.options.MaxReconnect {
			c.nearLimit = append(c.nearLimit, s.URL.Host)
		}
	}
	isGone := func(host string) bool { return !hasHost(c.servers, host) }
	c.hasRemoved = slices.ContainsFunc(wereNearLimit, isGone)
}

// choose returns the index of the server to dial without a delay. With -1, nats.go chooses.
func (c *chooser) choose() int {
	c.guard.followPlan(c.servers)
	for i, u := range c.servers {
		isCandidate := c.guard.chooseCandidate(u)
		if isCandidate {
			return i
		}
	}
	if c.hasRemoved && len(c.servers) > 0 {
		return 0
	}
	return -1
}

// chooseCandidate reports whether server is the candidate. It returns true only once for each candidate.
func (g *guard) chooseCandidate(server *url.URL) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	next := g.candidate
	if next == nil || next.isChosen || server.Host != next.URL.Host {
		return false
	}
	next.isChosen = true
	return true
}

func hasHost(servers []*url.URL, host string) bool {
	return slices.ContainsFunc(servers, func(u *url.URL) bool { return u.Host == host })
}
