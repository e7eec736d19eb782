package search

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

// Resolver looks up the names of servers, and remembers the results. So an attempt can use the earlier addresses of a
// server while the DNS server does not answer. It forgets the addresses of a missing name, because another system's server
// may get them. The zero value is ready to use.
type Resolver struct {
	NameServer NameServer     // nil means net.DefaultResolver
	lookUps    sync.WaitGroup // the lookups in progress

	mu sync.Mutex
	// Guarded by mu.
	results      map[string]*dnsName // by host and port
	isClosed     bool
	hurriesUntil time.Time
}

// NameServer is the part of net.Resolver that a Resolver uses.
type NameServer interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// dnsName has the DNS lookups for a server. Resolver.mu guards it.
type dnsName struct {
	dnsResult
	cancel context.CancelFunc
	ended  chan struct{} // closed when the lookup has ended; nil if none is in progress
}

const (
	// lookUpFor limits a lookup. It is long, because a lookup takes some seconds if the first of several DNS servers
	// does not answer.
	lookUpFor = 20 * time.Second
	// lookUpAgain is the time after which IPv4 and IPv6 addresses are also looked up separately.
	lookUpAgain = time.Second
)

// LookUp returns the addresses of a server, which is a host and a port. It begins a DNS lookup, unless the last result is
// still valid, and waits for that as await does. ended is closed when the lookup has ended; Result then
// returns the new addresses. ended is nil if no lookup was needed. A lookup continues even if ctx ends.
func (r *Resolver) LookUp(ctx context.Context, server string) (addresses []string, ended <-chan struct{}) {
	dns := r.refresh(server)
	return r.await(ctx, server, dns), dns.ended
}

// refresh begins a lookup if one is due, and returns a copy of the server's state.
func (r *Resolver) refresh(server string) dnsName {
	host, port, err := net.SplitHostPort(server)
	if err != nil || IsIP(host) {
		return dnsName{addresses: []string{server}}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.results == nil {
		r.results = make(map[string]*dnsName)
	}
	dns := r.results[server]
	if dns == nil {
		dns = new(dnsName)
		r.results[server] = dns
	}
	if dns.ended == nil && dns.isDue(time.Now()) && !r.isClosed {
		ctx, cancel := context.WithTimeout(context.Background(), lookUpFor)
		dns.ended, dns.lookedUpAt, dns.cancel = make(chan struct{}), time.Now(), cancel
		// Owned by the Resolver. Ends with the DNS server's answer, at the latest with Close, which waits for it.
		r.lookUps.Go(func() {
			defer cancel()
			r.lookUpName(ctx, dns, host, port)
		})
	}
	return *dns
}

// IsIP reports whether host is an IP address, and not a name.
func IsIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// Targets returns a target for each address of the servers, in their order. With shuffle, the addresses of each name are
// in random order. A name without a known address is its own target.
func (r *Resolver) Targets(ctx context.Context, servers []*url.URL, shuffle bool) (all []Target) {
	states := make([]dnsName, len(servers))
	for i, u := range servers { // all lookups run in parallel
		states[i] = r.refresh(u.Host)
	}
	for i, u := range servers {
		addresses := r.await(ctx, u.Host, states[i])
		if len(addresses) == 0 {
			addresses = []string{u.Host}
		}
		if shuffle {
			rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
		}
		for _, address := range addresses {
			all = append(all, Target{Address: address, URL: u})
		}
	}
	return all
}

// Hurry is called when a server is silent. It must be replaced within 2 s, even if its machine has run the name server, too.
// And its old address cannot win against a new one, because it does not answer.
func (r *Resolver) Hurry() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hurriesUntil = time.Now().Add(maxReuse)
}

// await returns the addresses of a server. A lookup in progress delays it only at its beginning.
func (r *Resolver) await(ctx context.Context, server string, dns dnsName) []string {
	if dns.ended == nil {
		return slices.Clone(dns.addresses)
	}
	r.mu.Lock()
	wait := dns.patience(time.Now().Before(r.hurriesUntil))
	r.mu.Unlock()
	select {
	case <-dns.ended:
	case <-ctx.Done():
	case <-time.After(time.Until(dns.lookedUpAt.Add(wait))):
	}
	addresses, _ := r.Result(server)
	return addresses
}

// ErrMoved is the error of Dial if the server's name no longer has the address.
var ErrMoved = errors.New("the server's name has moved to another address")

// Dial calls dial, which connects to address. It fails if the name of server is missing before or after that call: a dial
// can last for seconds, and another system's server can get the address meanwhile. It also fails if the name has moved,
// unless its answers rotate. The beginning of a rotation looks like a move, so a caller that cannot try again passes server as
// the address. Dial then only checks that the name exists.
func (r *Resolver) Dial(ctx context.Context, server, address string, dial func() (net.Conn, error)) (net.Conn, error) {
	before, isName := r.lastResult(server)
	if !isName {
		return dial()
	}
	if before.isMissing() { // dial would use an old address, or make a lookup of its own
		return nil, before.err
	}
	nc, err := dial()
	if err != nil {
		return nil, err
	}
	r.LookUp(ctx, server)
	after, _ := r.lastResult(server)
	if after.isMissing() {
		nc.Close()
		return nil, after.err
	}
	if address != server && after.hasLeft(address) {
		nc.Close()
		return nil, ErrMoved
	}
	return nc, nil
}

// lastResult returns false for an IP address, and for a name that was never looked up.
func (r *Resolver) lastResult(server string) (dnsResult, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	dns := r.results[server]
	if dns == nil {
		return dnsResult{}, false
	}
	return dns.dnsResult, true
}

// Lag returns how late a client may notice that the name of server is back. It is 0 unless the name was missing after since.
func (r *Resolver) Lag(server string, since time.Time) time.Duration {
	dns, _ := r.lastResult(server)
	return dns.lag(since)
}

// Known returns the addresses of each name that has some. Do not change them.
func (r *Resolver) Known() (addresses [][]string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, dns := range r.results {
		if len(dns.addresses) > 0 {
			addresses = append(addresses, dns.addresses)
		}
	}
	return addresses
}

// Close ends all lookups, and waits for them.
func (r *Resolver) Close() {
	r.mu.Lock()
	r.isClosed = true
	for _, dns := range r.results {
		if dns.ended != nil {
			dns.cancel()
		}
	}
	r.mu.Unlock()
	r.lookUps.Wait()
}

// lookUpName looks up a server's name, and stores the result in dns.
func (r *Resolver) lookUpName(ctx context.Context, dns *dnsName, host, port string) {
	ips, err := lookUpIPs(ctx, cmp.Or[NameServer](r.NameServer, net.DefaultResolver), host)
	var found []string
	for _, ip := range alternate(ips) {
		found = append(found, net.JoinHostPort(ip.String(), port))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	dns.record(found, err, isMissing(host, err), time.Now())
	close(dns.ended)
	dns.ended = nil
}

// isMissing reports whether err is the answer that host does not exist. For a name without a dot, such as that of a stopped
// container, systemd-resolved answers SERVFAIL, or REFUSED since version 256. Only the text of Go's own resolver shows these
// answers: the C library gives them the same error as a silent name server.
func isMissing(host string, err error) bool {
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	if !ok {
		return false
	}
	return dnsErr.IsNotFound || dnsErr.Err == "server misbehaving" && !strings.Contains(host, ".")
}

// lookUpIPs looks up all addresses of a host. Go's resolver sends two queries at once, for IPv4 and IPv6 addresses, and
// waits for both answers. Some DNS servers and firewalls do not answer queries for IPv6, or lose one of two queries
// that arrive together. So if a lookup takes long, lookUpIPs also looks up each kind separately. The first answer with
// an address counts.
func lookUpIPs(ctx context.Context, server NameServer, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithCancel(ctx)
	var queries sync.WaitGroup
	defer queries.Wait()
	defer cancel()
	type answer struct {
		ips []netip.Addr
		err error
	}
	both, separate := make(chan answer, 1), make(chan answer, 2)
	query := func(kind string, answers chan<- answer) {
		// Owned by this call, which waits for it. Ends with the lookup, at the latest with ctx.
		queries.Go(func() {
			ips, err := server.LookupNetIP(ctx, kind, host)
			answers <- answer{ips, err}
		})
	}
	query("ip", both)
	long := time.After(lookUpAgain)
	for {
		select {
		case a := <-both:
			return a.ips, a.err
		case a := <-separate:
			if len(a.ips) > 0 {
				return a.ips, nil
			}
		case <-long:
			query("ip4", separate)
			query("ip6", separate)
		}
	}
}

// Result returns the result of the last lookup of a name.
func (r *Resolver) Result(server string) ([]string, error) {
	dns, _ := r.lastResult(server)
	return slices.Clone(dns.addresses), dns.err
}

// alternate returns the addresses with IPv4 and IPv6 in turn, beginning with the kind of the first one. So if one kind
// does not work, the client soon tries the other.
func alternate(ips []netip.Addr) []netip.Addr {
	var same, other, all []netip.Addr
	for _, ip := range ips {
		ip = ip.Unmap()
		if ip.Is4() == ips[0].Unmap().Is4() {
			same = append(same, ip)
		} else {
			other = append(other, ip)
		}
	}
	// min makes an empty slice after the end of the shorter list.
	for i := range max(len(same), len(other)) {
		all = append(all, same[min(i, len(same)):min(i+1, len(same))]...)
		all = append(all, other[min(i, len(other)):min(i+1, len(other))]...)
	}
	return all
}

// Prefer records which address of a server has worked. That address is tried first from now on.
func (r *Resolver) Prefer(server, address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if dns := r.results[server]; dns != nil && slices.Contains(dns.addresses, address) {
		dns.addresses = inFront(address, dns.addresses)
	}
}
