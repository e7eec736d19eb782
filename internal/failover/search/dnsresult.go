package search

//vigil:pure

import (
	"slices"
	"strings"
	"time"
)

// dnsResult has the result of the DNS lookups for a server, and decides when the next one is due.
type dnsResult struct {
	addresses    []string      // the one that worked last comes first
	err          error         // the error of the last lookup
	lookedUpAt   time.Time     // when the latest lookup began
	validUntil   time.Time     // no lookup begins earlier
	missingSince time.Time     // zero unless the last lookup has shown that the name is missing
	missedAt     time.Time     // when a lookup last showed that
	missedFor    time.Duration // how long that answer was valid
	replacedAt   time.Time     // when an answer last replaced an address with a new one
	isRotating   bool          // that replacement is recent, and came within rotationTime of another one
}

const (
	// dnsWait is how long a lookup may take before the addresses of an earlier one are used. The name may have moved, and
	// its old server may still answer. The wait includes the separate lookups after lookUpAgain.
	dnsWait = lookUpAgain + ParallelDelay
	// shortDNSWait is enough for a name server nearby.
	shortDNSWait = 50 * time.Millisecond

	// An answer is valid for reuseFactor times as long as it took, from minReuse to maxReuse. So each attempt asks a quick
	// name server, because Docker gives a freed address away at once. A busy name server gets few queries.
	reuseFactor = 5
	minReuse    = 200 * time.Millisecond
	maxReuse    = 2 * time.Second
	// A name that has been missing for longMissing is looked up every missingReuse, because each search domain adds queries.
	// A longer time would delay the subscribers, and the publishers that wait for them.
	longMissing  = 30 * time.Second
	missingReuse = time.Second

	// Some name servers balance a load: each answer has only a part of the addresses. Two replacements within
	// rotationTime count as such a rotation.
	rotationTime = 10 * time.Second
)

func (dns *dnsResult) isDue(now time.Time) bool { return !now.Before(dns.validUntil) }

func (dns *dnsResult) isMissing() bool { return !dns.missingSince.IsZero() }

// hasLeft reports whether the name has moved away from address. It is false while the answers rotate. Otherwise a client
// whose dials last longer than an answer is valid would never connect.
func (dns *dnsResult) hasLeft(address string) bool {
	return !dns.isRotating && excludes(dns.addresses, address)
}

// excludes reports whether an answer shows that its name does not have address. IPv4 and IPv6 have separate queries, and
// one of them may have failed.
func excludes(answer []string, address string) bool {
	isSameFamily := func(other string) bool { return strings.HasPrefix(other, "[") == strings.HasPrefix(address, "[") }
	return slices.ContainsFunc(answer, isSameFamily) && !slices.Contains(answer, address)
}

func excludesAny(answer, addresses []string) bool {
	return slices.ContainsFunc(addresses, func(address string) bool { return excludes(answer, address) })
}

// record is called at the end of a lookup. isMissing is true if err is the answer that the name does not exist.
func (dns *dnsResult) record(found []string, err error, isMissing bool, now time.Time) {
	reuse := min(max(reuseFactor*now.Sub(dns.lookedUpAt), minReuse), maxReuse)
	switch {
	case isMissing:
		if !dns.isMissing() {
			dns.missingSince = now
		}
		if now.Sub(dns.missingSince) >= longMissing {
			reuse = max(reuse, missingReuse)
		}
		dns.addresses, dns.missedAt, dns.missedFor = nil, now, reuse
		dns.isRotating = false
	case err != nil: // the name server has failed, so the known addresses stay
		reuse, dns.missingSince = maxReuse, time.Time{}
	default:
		isReplacement := excludesAny(found, dns.addresses) && excludesAny(dns.addresses, found)
		followsAnother := now.Sub(dns.replacedAt) < rotationTime
		dns.isRotating = followsAnother && (isReplacement || dns.isRotating)
		if isReplacement {
			dns.replacedAt = now
		}
		if len(dns.addresses) > 0 && slices.Contains(found, dns.addresses[0]) {
			found = inFront(dns.addresses[0], found)
		}
		dns.addresses, dns.missingSince = found, time.Time{}
	}
	dns.err, dns.validUntil = err, now.Add(reuse)
}

// lag is Resolver.Lag. An answer for minReuse causes none, because the wait between two attempts is longer.
func (dns *dnsResult) lag(since time.Time) time.Duration {
	if dns.missedAt.Before(since) || dns.missedFor <= minReuse {
		return 0
	}
	return dns.missedFor
}

// patience returns how long after its beginning a lookup may delay an attempt.
func (dns *dnsResult) patience(isInHurry bool) time.Duration {
	switch {
	case len(dns.addresses) == 0: // the caller has nothing wrong to use meanwhile
		return ParallelDelay
	case isInHurry, dns.err != nil:
		return shortDNSWait
	}
	return dnsWait
}

// inFront returns a copy of list with one of its elements moved to the front.
func inFront(first string, list []string) []string {
	return append([]string{first}, slices.DeleteFunc(slices.Clone(list), func(s string) bool { return s == first })...)
}
