package client

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// resolver looks up the names of servers, and remembers the results. So an attempt can use the earlier addresses of a
// server while the DNS server does not answer.
type resolver struct {
	// Fixed after construction.
	ctx  context.Context // ends all lookups
	isOn bool            // if false, Config.Dial gets the names, and makes the lookups

	lookUps sync.WaitGroup // the lookups in progress

	mu      sync.Mutex
	results map[string]*dnsResult // by server.address; guarded by mu
}

// dnsResult has the result of the DNS lookups for a server. resolver.mu guards it.
type dnsResult struct {
	addresses  []string // the one that worked last comes first
	err        error    // the error of the last lookup
	lookedUpAt time.Time
	ended      chan struct{} // closed when the lookup has ended; nil if none is in progress
}

const (
	// lookUpEvery is the minimum time between two lookups of a name.
	lookUpEvery = 2 * time.Second
	// lookUpFor limits a lookup. It is long, because a lookup takes some seconds if the first of several DNS servers
	// does not answer.
	lookUpFor = 20 * time.Second
	// lookUpAgain is the time after which IPv4 and IPv6 addresses are also looked up separately.
	lookUpAgain = time.Second
)

// lookUp returns the known addresses of a server. It also begins a DNS lookup, unless the last one was less than
// lookUpEvery ago. ended is closed when the lookup has ended; r.result then returns the new addresses. ended is nil if no
// lookup is in progress. A lookup continues even if the attempt that needs it ends.
func (r *resolver) lookUp(s server) (addresses []string, ended <-chan struct{}) {
	host, port, err := net.SplitHostPort(s.address)
	if err != nil || isIP(host) || !r.isOn {
		return []string{s.address}, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	dns := r.results[s.address]
	if dns == nil {
		dns = new(dnsResult)
		r.results[s.address] = dns
	}
	if dns.ended == nil && time.Since(dns.lookedUpAt) >= lookUpEvery {
		dns.ended = make(chan struct{})
		// Owned by the resolver. Ends with the DNS server's answer, at the latest with r.ctx; wait waits for it.
		r.lookUps.Go(func() { r.lookUpName(dns, host, port) })
	}
	return slices.Clone(dns.addresses), dns.ended
}

// wait waits until all lookups have ended. r.ctx must be done.
func (r *resolver) wait() { r.lookUps.Wait() }

// lookUpName looks up a server's name, and stores the result in dns.
func (r *resolver) lookUpName(dns *dnsResult, host, port string) {
	ctx, cancel := context.WithTimeout(r.ctx, lookUpFor)
	defer cancel()
	ips, err := lookUpIPs(ctx, host)
	var found []string
	for _, ip := range alternate(ips) {
		found = append(found, net.JoinHostPort(ip.String(), port))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	dns.err = err
	if err == nil {
		if len(dns.addresses) > 0 && slices.Contains(found, dns.addresses[0]) {
			found = inFront(dns.addresses[0], found)
		}
		dns.addresses = found
	}
	dns.lookedUpAt = time.Now()
	close(dns.ended)
	dns.ended = nil
}

// lookUpIPs looks up all addresses of a host. Go's resolver sends two queries at once, for IPv4 and IPv6 addresses, and
// waits for both answers. Some DNS servers and firewalls do not answer queries for IPv6, or lose one of two queries
// that arrive together. So if a lookup takes long, lookUpIPs also looks up each kind separately. The first answer with
// an address counts.
func lookUpIPs(ctx context.Context, host string) ([]netip.Addr, error) {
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
		// Owned by this call, which waits for it. Ends when the lookup has ended, at the latest
		// when ctx is done.
		queries.Go(func() {
			ips, err := net.DefaultResolver.LookupNetIP(ctx, kind, host)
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

// result returns the result of the last lookup.
func (r *resolver) result(s server) ([]string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	dns := r.results[s.address]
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

// preferAddress records which address of a server has worked. That address is tried first from now on.
func (r *resolver) preferAddress(s server, address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if dns := r.results[s.address]; dns != nil && slices.Contains(dns.addresses, address) {
		dns.addresses = inFront(address, dns.addresses)
	}
}

// inFront returns a copy of list with one of its elements moved to the front.
func inFront(first string, list []string) []string {
	return append([]string{first}, slices.DeleteFunc(slices.Clone(list), func(s string) bool { return s == first })...)
}
