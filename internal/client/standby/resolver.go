package standby

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"
)

// Target is an address to dial for a server. A host name with several IP addresses gives several targets.
type Target struct {
	URL     *url.URL
	Address string // host and port to dial
}

// Resolver looks up the names of servers, and remembers the results. The zero value is ready to use.
type Resolver struct {
	mu    sync.Mutex
	hosts map[string][]string // IP addresses of each name, from the last lookup that worked; guarded by mu
}

// lookupTimeout limits a DNS lookup. If DNS does not answer, the addresses of the last lookup are used.
const lookupTimeout = 500 * time.Millisecond

// Targets returns all addresses of the servers, in their order. With shuffle, the addresses of each name are in random
// order. A name without a known address is its own target.
func (r *Resolver) Targets(ctx context.Context, servers []*url.URL, shuffle bool) (all []Target) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	results := make([]chan []string, len(servers))
	for i, u := range servers {
		results[i] = make(chan []string, 1)
		// Owned by this call, which waits for it. In parallel, all lookups together take at most lookupTimeout.
		go func() { results[i] <- r.lookUp(ctx, u.Hostname()) }()
	}
	for i, u := range servers {
		hosts := <-results[i]
		if len(hosts) == 0 {
			all = append(all, Target{u, u.Host})
		}
		if shuffle {
			rand.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
		}
		for _, host := range hosts {
			all = append(all, Target{u, net.JoinHostPort(host, u.Port())})
		}
	}
	return all
}

// lookUp returns the IP addresses of a name. It returns nil if none is known, or if name is an IP address.
func (r *Resolver) lookUp(ctx context.Context, name string) []string {
	if _, err := netip.ParseAddr(name); err == nil {
		return nil
	}
	hosts, err := net.DefaultResolver.LookupHost(ctx, name)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil && len(hosts) > 0 {
		if r.hosts == nil {
			r.hosts = make(map[string][]string)
		}
		r.hosts[name] = hosts
	}
	return slices.Clone(r.hosts[name])
}

// Known returns the IP addresses of each name that was looked up. Do not change them.
func (r *Resolver) Known() (addresses [][]string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, hosts := range r.hosts {
		addresses = append(addresses, hosts)
	}
	return addresses
}
