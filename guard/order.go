package guard

import (
	"context"
	"net/url"
	"slices"
	"time"

	"vigil/guard/internal/transport"
	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
)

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
		next = &candidate{Target: search.Target{URL: s}}
		if err != nil || s.Host != inUse.Host {
			break
		}
	}
	g.setCandidateLocked(next)
}
