package proxy

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"vigil/connection"
	"vigil/internal/client"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/search"
)

// maxAnnounced limits the announced servers that the proxy remembers.
const maxAnnounced = 1024

// sharedServers has the servers for all sessions, and the order in which to try them: as given, and then the announced ones.
// An address that has failed comes last for a while. So a client that reconnects gets the server that the
// search has found. A server that was left for its silence comes after the others for a while, even if it answers.
type sharedServers struct {
	given    []*url.URL
	resolver search.Resolver
	seed     maphash.Seed

	mu sync.Mutex

	// Guarded by mu.
	announced   []*url.URL
	announcer   string            // the name in the certificate of the server that has announced them last
	tlsNames    map[string]string // by announced address: the name of the server that has announced it first
	silent      liveness.SilentServers
	failures    map[string]failure // by address
	requireTLS  bool               // never becomes false again, so that an attacker on the network cannot turn TLS off
	connectTime time.Duration      // of the last attempt that worked
}

// newSharedServers returns the list for comma-separated URLs. hasLogin is true if they had a login, which is not kept.
func newSharedServers(urls string, requireTLS bool) (l *sharedServers, hasLogin bool, err error) {
	for text := range strings.SplitSeq(strings.ToLower(urls), ",") {
		if scheme, _, ok := strings.Cut(strings.TrimSpace(text), "://"); ok && (scheme == "ws" || scheme == "wss") {
			return nil, false, &connection.URLError{URL: scheme + "://", Err: errors.New("vigil proxy does not support WebSocket; name the server's client port, such as nats://host:4222")}
		}
	}
	given, hasLogin, err := client.ServerURLs(urls)
	requireTLS = requireTLS || slices.ContainsFunc(given, func(u *url.URL) bool { return u.Scheme == "tls" })
	return &sharedServers{given: given, seed: maphash.MakeSeed(), requireTLS: requireTLS, failures: make(map[string]failure)}, hasLogin, err
}

// targets returns all addresses, in the order in which to try them.
func (l *sharedServers) targets(ctx context.Context) []search.Target {
	all := l.resolve(ctx)
	mixAddresses(all, l.seed)
	return l.sortByHealth(all, time.Now())
}

// shuffledTargets is targets with an order that depends on seed. As in NATS clients, the given servers come before the
// announced ones, which may not be reachable from here.
func (l *sharedServers) shuffledTargets(ctx context.Context, seed maphash.Seed) []search.Target {
	all, given := l.resolve(ctx), 0
	for given < len(all) && slices.Contains(l.given, all[given].URL) {
		given++
	}
	mix(all[:given], seed)
	mix(all[given:], seed)
	return l.sortByHealth(all, time.Now())
}

func (l *sharedServers) resolve(ctx context.Context) []search.Target {
	l.mu.Lock()
	urls := slices.Concat(l.given, l.announced)
	l.mu.Unlock()
	return l.resolver.Targets(ctx, urls, false)
}

// sortByHealth returns each address once, and those that have failed last. It forgets the failures of all others.
func (l *sharedServers) sortByHealth(targets []search.Target, now time.Time) (all []search.Target) {
	l.mu.Lock()
	defer l.mu.Unlock()
	failures := make(map[string]failure)
	for _, t := range targets {
		if _, isListed := failures[t.Address]; !isListed {
			all, failures[t.Address] = append(all, t), l.failures[t.Address]
		}
	}
	l.failures = failures
	slices.SortStableFunc(all, func(a, b search.Target) int {
		return cmp.Or(l.rank(a.Address, now)-l.rank(b.Address, now), failures[a.Address].latest(now).Compare(failures[b.Address].latest(now)))
	})
	return all
}

// rank is lower for an address that should be tried earlier. The caller holds mu.
func (l *sharedServers) rank(address string, now time.Time) int {
	switch {
	// A server that refuses all logins must not keep the clients from a silent one that works again.
	case now.Sub(l.failures[address].at) < firstPenalty:
		return 2
	case l.silent.Has(address, now):
		return 1
	}
	return 0
}

// mixAddresses gives the addresses of each name an order that depends only on seed. So not all proxies choose the same
// server, but each keeps its choice. The names stay in their order.
func mixAddresses(targets []search.Target, seed maphash.Seed) {
	for len(targets) > 0 {
		n := 1
		for n < len(targets) && targets[n].URL == targets[0].URL {
			n++
		}
		mix(targets[:n], seed)
		targets = targets[n:]
	}
}

func mix(targets []search.Target, seed maphash.Seed) {
	slices.SortStableFunc(targets, func(a, b search.Target) int {
		return cmp.Compare(maphash.String(seed, a.Address), maphash.String(seed, b.Address))
	})
}

// markFailed moves an address to the end.
func (l *sharedServers) markFailed(address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failures[address] = l.failures[address].add(time.Now())
}

// markDown is markFailed for a refused connection. It reports whether the address has refused for restartWait.
func (l *sharedServers) markDown(address string) (staysDown bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failures[address] = l.failures[address].addDown(time.Now())
	return l.failures[address].staysDown()
}

// markRefusal is markFailed for a server that has sent its INFO, but takes no client. loss may be nil.
func (l *sharedServers) markRefusal(address string, loss *connection.Loss) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.failures[address].add(time.Now())
	f.inLogin = true
	f.wasFull = f.wasFull || loss != nil && liveness.IsConnectionLimit(loss)
	l.failures[address] = f
}

// wasFull reports whether a server was full since its last login that worked.
func (l *sharedServers) wasFull(address string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failures[address].wasFull
}

// pace is search.Callbacks.Pace.
func (l *sharedServers) pace(t search.Target) search.Pace {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failures[t.Address].pace(time.Now())
}

// markServing records that a server answers a client, and not only with its INFO.
func (l *sharedServers) markServing(address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.failures, address)
}

// markSilent records that a client has left a server because its connection was stale.
func (l *sharedServers) markSilent(address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.silent.Add(address, time.Now())
}

// silentURLs returns Event.SilentServers for a client that has left the server old.
func (l *sharedServers) silentURLs(old *server) (urls []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	scheme := strings.TrimSuffix(old.url, old.address)
	for _, address := range l.silent.Except(old.address, time.Now()) {
		urls = append(urls, scheme+address)
	}
	return urls
}

// markWorking records that an attempt to connect has worked, and how long it took.
func (l *sharedServers) markWorking(address string, took time.Duration, hasTLS bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f := l.failures[address]; f.inLogin {
		f.since = time.Time{}
		l.failures[address] = f
	} else {
		delete(l.failures, address)
	}
	l.connectTime, l.requireTLS = took, l.requireTLS || hasTLS
}

// linkTime returns the time that an attempt is expected to take.
func (l *sharedServers) linkTime() time.Duration {
	const maxLinkTime = time.Second // if an attempt took longer, the reason was a busy server and not the distance
	l.mu.Lock()
	defer l.mu.Unlock()
	return min(l.connectTime, maxLinkTime)
}

// tlsFor returns whether a connection must have TLS, and the name that the server's certificate must have. As in NATS
// clients, an announced IP address must show a certificate for the name of the server that has announced it.
func (l *sharedServers) tlsFor(u *url.URL) (isRequired bool, name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	announcer := cmp.Or(l.tlsNames[u.Host], l.announcer)
	if search.IsIP(u.Hostname()) && !slices.Contains(l.given, u) && !search.IsIP(announcer) {
		return l.requireTLS, announcer
	}
	return l.requireTLS, u.Hostname()
}

// announce replaces the announced servers, unless there is no valid one. isTrusted may be nil.
func (l *sharedServers) announce(addresses []string, announcer string, isTrusted func(host string) bool) {
	var urls []*url.URL
	for _, a := range addresses[:min(len(addresses), maxAnnounced)] {
		if parsed, _, _ := client.ServerURLs(a); len(parsed) == 1 && (isTrusted == nil || isTrusted(parsed[0].Hostname())) {
			urls = append(urls, parsed[0])
		}
	}
	if len(urls) == 0 {
		return
	}
	// The proxies of a cluster must not all choose the same server.
	rand.Shuffle(len(urls), func(i, j int) { urls[i], urls[j] = urls[j], urls[i] })
	l.mu.Lock()
	defer l.mu.Unlock()
	names := make(map[string]string, len(urls))
	for _, u := range urls {
		names[u.Host] = cmp.Or(l.tlsNames[u.Host], announcer)
	}
	l.announced, l.announcer, l.tlsNames = urls, announcer, names
}
