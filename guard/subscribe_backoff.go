package guard

import (
	"slices"
	"time"
)

const (
	// The wait after a round of attempts doubles from firstSearchWait to lastSearchWait.
	firstSearchWait, lastSearchWait = 250 * time.Millisecond, 4 * time.Second
	// An address gets quickLogins useless logins without a wait of its own: a load balancer may choose another server next
	// time. Then the wait doubles from lastSearchWait to lastLoginWait.
	quickLogins, lastLoginWait = 4, 64 * time.Second
)

// searchBackoff decides when the search for a second server tries an address again. An attempt without an answer costs
// no server anything, so each round repeats it. A login that is refused, or reaches the program's own server, is repeated
// less and less often. The zero value has no failures.
type searchBackoff struct {
	servers  []string
	failures map[string]searchFailure // by address
}

// searchFailure is the result of the last attempt at an address.
type searchFailure struct {
	err    error // nil if the login has worked, at a server that is of no use
	logins int   // attempts in a row that a server has answered
	at     time.Time
}

// setServers forgets the failures if nats.go's list of servers has changed: a load balancer may have a new server, too.
func (b *searchBackoff) setServers(servers []string) {
	slices.Sort(servers)
	if b.failures == nil || !slices.Equal(servers, b.servers) {
		b.servers, b.failures = servers, make(map[string]searchFailure)
	}
}

func (b *searchBackoff) add(address string, err error, wasAnswered bool, now time.Time) {
	f := searchFailure{err: err, at: now}
	if wasAnswered {
		f.logins = b.failures[address].logins + 1
	}
	b.failures[address] = f
}

func (b *searchBackoff) isDue(address string, now time.Time) bool {
	f := b.failures[address]
	return f.logins < quickLogins || now.Sub(f.at) >= doubled(lastSearchWait, f.logins-quickLogins, lastLoginWait)
}

// reason returns the latest refusal of a server or TLS error, or nil. An address without an answer needs no explanation.
func (b *searchBackoff) reason() error {
	var best searchFailure
	for _, f := range b.failures {
		if f.err != nil && f.logins > 0 && f.at.After(best.at) {
			best = f
		}
	}
	return best.err
}

// doubled doubles d n times, up to a limit.
func doubled(d time.Duration, n int, limit time.Duration) time.Duration {
	return min(d<<min(n, 16), limit)
}
