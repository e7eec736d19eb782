package guard

import (
	"context"
	"net/url"
	"slices"
	"time"

	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
)

// The ranks of addresses for the next connection, the best first.
const (
	rankSecondLine = iota // the other servers already send the messages of guard.Subscribe there
	rankOther
	rankSilent // its routes may still hold messages that the program has received elsewhere
	rankOld    // of the connection that is replaced
)

// serverOrder has the facts that change nats.go's order of servers. Its addresses have the form of eventName.
type serverOrder struct {
	silent    liveness.SilentServers
	hasSilent bool                   // silent was used
	silentIDs liveness.SilentServers // by server_id, from the beginning of the silence: their routes may lag

	lost *conn           // the last transport that was lost, until plan is made for it
	plan []search.Target // nats.go tries each of these once, and then chooses itself
}

// dialledAddress returns the eventName of the address that c leads to. For an extra connection, c.address has the host
// of the URL.
func (c *conn) dialledAddress() string {
	if d, ok := c.guard.hooks.dialer.(*loginDialer); ok {
		return eventName(d.address)
	}
	return c.address
}

// root returns the guard of the program's connection.
func (g *guard) root() *guard {
	if g.parent != nil {
		return g.parent
	}
	return g
}

// avoidServer makes the server of c, which is silent, the last choice for a while.
func (c *conn) avoidServer() {
	g := c.guard.root()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.order.silent.Add(c.dialledAddress(), time.Now())
	g.order.hasSilent = true
}

// recordSilence is called when c becomes stale. A later change to its server has a longer deaf window.
func (c *conn) recordSilence() {
	g := c.guard.root()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.order.silentIDs.Add(c.knownIdentity().id, c.deafFrom())
}

// secondLineAddress returns the address of the second line, or "" if none works. The caller holds mu.
func (g *guard) secondLineAddress() string {
	x := g.driver.spare
	if g.current.SecondLine == "" || x == nil || x.hasFailed() {
		return ""
	}
	return x.transport.dialledAddress()
}

// ranking returns a function that ranks a host and port. The caller holds mu, also while it uses the function.
func (g *guard) ranking(old string) func(address string) int {
	second, now := g.secondLineAddress(), time.Now()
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

// planReconnect makes the plan, once after each loss. It stays empty if there is no reason to change nats.go's order.
func (g *guard) planReconnect(servers []*url.URL) {
	g.mu.Lock()
	lost := g.order.lost
	hasAnswer := g.nextServer != nil && g.nextServer.Address != "" // a lookup must not delay that server
	mayDiffer := g.order.hasSilent || g.secondLineAddress() != ""
	g.mu.Unlock()
	if lost == nil || hasAnswer || !mayDiffer {
		return
	}
	all := g.targetsOf(context.Background(), servers, lost)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.order.lost = nil
	rankOf := g.ranking("")
	if slices.ContainsFunc(all, func(t search.Target) bool { return rankOf(t.Address) != rankOther }) {
		rankOf = g.ranking(lost.address)
		g.order.plan = slices.DeleteFunc(all, func(t search.Target) bool { return rankOf(t.Address) > rankOther })
	}
}

// followPlan is called when nats.go chooses one of servers. It makes the next address of the plan the candidate, unless a
// search has found one.
func (g *guard) followPlan(servers []*url.URL) {
	g.planReconnect(servers)
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.order.plan) > 0 && (g.nextServer == nil || g.nextServer.Address == "") {
		t := g.order.plan[0]
		g.order.plan = g.order.plan[1:]
		if slices.ContainsFunc(servers, func(u *url.URL) bool { return u.Host == t.URL.Host }) {
			g.nextServer = &candidate{Target: t}
		}
	}
}

// preferOtherServer makes nats.go dial a server other than the one in use next, without a delay. If there is no other,
// nats.go dials the same one. followPlan replaces this choice if the ranks of the addresses differ.
func (g *guard) preferOtherServer() {
	g.mu.Lock()
	defer g.mu.Unlock()
	inUse, err := url.Parse(g.known.inUse)
	var next *candidate
	for _, s := range g.known.servers {
		next = &candidate{Target: search.Target{URL: s}}
		if err != nil || s.Host != inUse.Host {
			break
		}
	}
	g.setNextServer(next)
}
