package guard

import (
	"math/rand/v2"
	"net/url"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/natsprivate"
)

// hookServerChoice makes nats.go dial the guard's candidate without a delay.
func (g *guard) hookServerChoice(o *nats.Options) {
	switch {
	case !natsprivate.CanChooseServer:
		g.hookDelay(o)
	case o.MaxReconnect != 0: // with 0, nats.go tries each server once; a chooser would change that
		natsprivate.SetChooser(o, &chooser{guard: g})
	}
}

// chooser is the guard's natsprivate.Chooser. nats.go's lock guards it.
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

func (c *chooser) SetServers(servers []natsprivate.Server) {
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

func (c *chooser) Choose() int {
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

func hasHost(servers []*url.URL, host string) bool {
	return slices.ContainsFunc(servers, func(u *url.URL) bool { return u.Host == host })
}

// hookDelay is for releases of nats.go that always try their servers in order, and wait before the
// last one. It omits this wait if there is a candidate. The guard searches in the same order, so
// nats.go usually dials the candidate first.
func (g *guard) hookDelay(o *nats.Options) {
	own := o.CustomReconnectDelayCB
	o.CustomReconnectDelayCB = func(rounds int) time.Duration {
		hasCandidate := g.chooseCandidate(nil)
		switch {
		case hasCandidate:
			return 0
		case own != nil:
			return own(rounds)
		}
		// This is nats.go's own wait, which the callback replaces.
		jitter := o.ReconnectJitter
		if o.Secure || o.TLSConfig != nil {
			jitter = o.ReconnectJitterTLS
		}
		return o.ReconnectWait + rand.N(max(jitter, 1))
	}
}

// chooseCandidate reports whether server is the candidate; nil matches every candidate. It returns
// true only once for each candidate.
func (g *guard) chooseCandidate(server *url.URL) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	next := g.candidate
	if next == nil || next.isChosen {
		return false
	}
	if server != nil && server.Host != next.URL.Host {
		return false
	}
	next.isChosen = true
	return true
}
