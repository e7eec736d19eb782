package client

//vigil:pure

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/publicsuffix"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

// plan decides which server to try, and when, until a connection is in use. It has no clock and does no I/O: callers
// pass the time, and report the result of each attempt.
//
// The server that worked last comes first, then the others in the order given, then discovered servers in random order.
// If an attempt takes long, the next server is tried in parallel. So an address that cannot be reached costs a quarter
// of a second, and not the timeout of an attempt.
type plan struct {
	entries          []planEntry // in the order of preference
	backoff          backoff
	silent           liveness.SilentServers
	tls              bool // every connection must be encrypted; never becomes false again
	ignoreDiscovered bool // use only the servers given by the user
	running          int  // number of attempts in progress

	// The latest attempt.
	latestAddress   string // empty if it has ended
	latestBegan     time.Time
	latestConnected bool // TCP has connected
}

// planEntry is what the plan knows about one server address.
type planEntry struct {
	server
	discovered bool     // announced by another server, not given by the user
	logins     []server // other URLs with this address, tried when the server refuses the login
	worked     bool     // a connection to it was in use, and did not become stale

	// How late INFO was: see lateInfo.
	usualLateness    time.Duration // on the last connection that came into use
	latenessWhenLeft time.Duration // on the last connection that was closed because INFO was late

	// These are for the present search.
	due         time.Time     // when it may be tried
	trying      bool          // an attempt is in progress
	started     time.Time     // when the last attempt began
	lastResult  attemptResult // result of the last attempt
	sameSince   time.Time     // when the first attempt with that result began, zero before it
	sameResults int           // number of attempts in a row with that result
	handshakes  int           // number of these attempts with unfinishedTLS
}

const (
	// parallelDelay is the time without an answer after which the next server or address is tried in parallel. The
	// value is from RFC 8305, section 5.
	parallelDelay = 250 * time.Millisecond
	// parallelDelayConnected is the same after TCP has connected.
	parallelDelayConnected = time.Second
	// maxAttempts is the maximum number of servers tried at the same time. A server that has worked is tried
	// even if the maximum is reached.
	maxAttempts = 4
)

func newPlan(servers []server, b backoff) plan {
	p := plan{tls: anyTLS(servers), backoff: b}
	for _, s := range servers {
		if i := p.index(s.address); i < 0 {
			p.entries = append(p.entries, planEntry{server: s})
		} else if e := &p.entries[i]; s != e.server && !slices.Contains(e.logins, s) {
			e.logins = append(e.logins, s)
		}
	}
	return p
}

// beginSearch begins a search for a server. The first attempt is due after wait.
func (p *plan) beginSearch(now time.Time, wait time.Duration) {
	p.running, p.latestAddress = 0, ""
	for i := range p.entries {
		e := &p.entries[i]
		e.due, e.trying, e.sameSince, e.sameResults = now.Add(wait), false, time.Time{}, 0
	}
	for _, e := range slices.Clone(p.entries) {
		if p.silent.Has(e.address, now) {
			p.moveLast(e.address)
		}
	}
}

// recordLoss is called when a connection with subscriptions has ended.
func (p *plan) recordLoss(address string, loss *connection.Loss) {
	if loss.Cause.Stale() {
		p.silent.Add(address, loss.At)
	}
}

// next returns the server to try next, and when, which may be in the past. ok is false if no attempt may begin before
// another one has ended. With once, each server is tried only once, and ok is also false after the last one.
func (p *plan) next(once bool) (s server, at time.Time, ok bool) {
	var nextStart time.Time // when another attempt may begin, in parallel with the latest one
	if p.latestAddress != "" {
		nextStart = p.latestBegan.Add(parallelDelay)
		if p.latestConnected {
			nextStart = p.latestBegan.Add(parallelDelayConnected)
		}
	}
	var first *planEntry
	for i := range p.entries {
		e := &p.entries[i]
		// If the server rejected the login, it counts as tried only after all its logins were rejected.
		tried := e.sameResults > 0 && (e.lastResult != rejected || e.sameResults > len(e.logins))
		isOverLimit := !e.worked && p.running >= maxAttempts
		if e.trying || once && tried || isOverLimit {
			continue
		}
		due := e.due
		if nextStart.After(due) {
			due = nextStart
		}
		// Several servers are often due now. One that has worked has the best chance.
		winsTie := first != nil && due.Equal(at) && e.worked && !first.worked
		if first == nil || due.Before(at) || winsTie {
			first, at = e, due
		}
	}
	if first == nil {
		return server{}, time.Time{}, false
	}
	return first.server, at, true
}

// beginAttempt is called when an attempt begins.
func (p *plan) beginAttempt(address string, now time.Time) {
	if i := p.index(address); i >= 0 {
		p.entries[i].trying, p.entries[i].started = true, now
	}
	p.latestBegan, p.latestAddress, p.latestConnected = now, address, false
	p.running++
}

// tcpConnected is called when TCP has connected in an attempt.
func (p *plan) tcpConnected() { p.latestConnected = true }

// endAttempt is called when an attempt has ended.
func (p *plan) endAttempt(address string) {
	p.running--
	if p.latestAddress == address {
		p.latestAddress = "" // the next one need not wait for it
	}
	if i := p.index(address); i >= 0 {
		p.entries[i].trying = false
	}
}

// failAttempt records the result of an attempt that has failed, and when the server may be tried again. From now on, all
// other servers that are due come first.
func (p *plan) failAttempt(address string, result attemptResult, now time.Time, rng *rand.Rand) {
	i := p.index(address)
	if i < 0 {
		return
	}
	e := p.entries[i]
	isSame := e.lastResult == result || e.lastResult.isBusy() && result.isBusy() // all busy results count as one
	if e.sameResults == 0 || !isSame {
		e.sameSince, e.sameResults, e.handshakes = e.started, 0, 0
	}
	e.lastResult = result
	e.sameResults++
	if result == unfinishedTLS {
		e.handshakes++
	}
	if result == rejected && len(e.logins) > 0 { // try another login next time
		e.server, e.logins = e.logins[0], append(slices.Clone(e.logins[1:]), e.server)
	}
	e.due = now.Add(p.backoff.retryWait(result, now.Sub(e.sameSince), e.sameResults, rng))
	switch {
	case result == noAnswer: // the wait counts from the beginning of the attempt
		e.due = e.due.Add(e.started.Sub(now))
	case result == unfinishedTLS && e.handshakes > 1: // here, too: a client that waited long in the server's queue waits less
		e.due = e.started.Add(p.backoff.crowdWait(e.handshakes, rng))
	}
	p.entries = append(slices.Delete(p.entries, i, i+1), e)
}

// markInUse is called when a connection is in use. Its server comes first from now on. late is how late its INFO was.
func (p *plan) markInUse(address string, late time.Duration) {
	if i := p.index(address); i >= 0 {
		e := p.entries[i]
		e.worked, e.usualLateness = true, late
		p.entries = slices.Insert(slices.Delete(p.entries, i, i+1), 0, e)
	}
}

// moveLast is called when a server is silent or about to stop. That server comes last from now on.
func (p *plan) moveLast(address string) {
	if i := p.index(address); i >= 0 {
		e := p.entries[i]
		e.worked = false
		p.entries = append(slices.Delete(p.entries, i, i+1), e)
	}
}

// lateness returns usualLateness and latenessWhenLeft of a server's planEntry.
func (p *plan) lateness(address string) (usual, whenLeft time.Duration) {
	if i := p.index(address); i >= 0 {
		return p.entries[i].usualLateness, p.entries[i].latenessWhenLeft
	}
	return 0, 0
}

// recordLateInfo records that the client left a server because INFO was late, and how late it was.
func (p *plan) recordLateInfo(address string, late time.Duration) {
	if i := p.index(address); i >= 0 {
		p.entries[i].latenessWhenLeft = late
	}
}

// len returns the number of servers, at least one. A server with several logins counts several times.
func (p *plan) len() int {
	n := len(p.entries)
	for _, e := range p.entries {
		n += len(e.logins)
	}
	return n
}

// busyAttempts returns how many attempts in a row have failed because the server accepted the connection, but did not
// finish the login.
func (p *plan) busyAttempts(address string) int {
	if i := p.index(address); i >= 0 && p.entries[i].lastResult.isBusy() {
		return p.entries[i].sameResults
	}
	return 0
}

// discover adds the servers that the server in use announces in INFO. Their order is random, so that clients that
// discover them at the same time do not all connect to the same one. Invalid addresses are ignored, and so are those
// beyond maxServers. Discovered servers that are no longer announced are removed, except the one in use. An empty
// announcement changes nothing.
//
// INFO contains only addresses. So discovered servers get the credentials of the server in use. The credentials in
// the user's other URLs may be for another cluster.
func (p *plan) discover(addresses []string, inUse server, rng *rand.Rand) {
	if len(addresses) == 0 || p.ignoreDiscovered {
		return
	}
	announced := make(map[string]bool, len(addresses))
	for _, a := range addresses {
		if s, err := parseServer(a); err == nil {
			announced[s.address] = true
		}
	}
	p.entries = slices.DeleteFunc(p.entries, func(e planEntry) bool {
		return e.discovered && e.address != inUse.address && !announced[e.address]
	})
	order := rng.Perm(len(addresses))
	for _, i := range order {
		if len(p.entries) >= maxServers {
			return
		}
		s, err := parseServer(addresses[i])
		if err != nil || p.index(s.address) >= 0 {
			continue
		}
		s.user, s.pass, s.token = inUse.user, inUse.pass, inUse.token
		p.requireTLS(&s, inUse)
		p.entries = append(p.entries, planEntry{server: s, discovered: true})
	}
}

// requireTLS makes TLS as strict for a discovered server as for the server that announced it. The certificate must be
// for the discovered server's own name. If only its IP address is known, the certificate must be for the name of the
// server that announced it, if that has one.
func (p *plan) requireTLS(s *server, announcer server) {
	if !p.tls {
		return
	}
	s.scheme = schemeTLS
	if isIP(s.name) && !isIP(announcer.name) {
		s.name = announcer.name
	}
}

// isIP reports whether host is an IP address, and not a name.
func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// isPrivateIP reports whether host is an address of a private network or of this machine.
func isPrivateIP(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && (ip.IsPrivate() || ip.IsLoopback())
}

// haveSameOwner reports whether two hosts probably have the same owner: they are in one domain, such as n1.example.com
// and n2.example.com, or in a private network. The owner of a certificate for one could also get one for the other.
func haveSameOwner(a, b string) bool {
	if isIP(a) || isIP(b) {
		return isPrivateIP(a) && isPrivateIP(b)
	}
	_, domain, _ := strings.Cut(strings.ToLower(a), ".")
	_, other, _ := strings.Cut(strings.ToLower(b), ".")
	suffix, _ := publicsuffix.PublicSuffix(domain) // anyone can register a name below a public suffix, such as co.uk
	return strings.Contains(domain, ".") && domain == other && domain != suffix
}

// index returns the index of the entry with this address, or -1.
func (p *plan) index(address string) int {
	return slices.IndexFunc(p.entries, func(e planEntry) bool { return e.address == address })
}
