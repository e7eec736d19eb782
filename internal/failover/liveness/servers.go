package liveness

//vigil:pure

import (
	"maps"
	"slices"
	"strings"
	"time"

	"vigil/internal/base/moment"
)

// silentMemory is how long the routes to a silent server can hold messages. nats-server closes a stalled route sooner.
const silentMemory = 2 * time.Minute

// SilentServers has the addresses of servers that were left because they were silent. They are the last choice for a
// while: their routes may still hold messages for the old subscriptions, and a client that returns would get those twice.
// The zero value is empty. A caller that must tell processes apart uses their IDs in place of addresses.
type SilentServers struct{ leftAt map[string]silences }

// silences has the times of a series of silences at one server, which are less than silentMemory apart.
type silences struct{ first, last time.Time }

// Add records that a connection to address was closed because it was stale.
func (s *SilentServers) Add(address string, now time.Time) {
	if s.leftAt == nil {
		s.leftAt = make(map[string]silences)
	}
	maps.DeleteFunc(s.leftAt, func(a string, _ silences) bool { return !s.Has(a, now) })
	known := s.leftAt[address]
	s.leftAt[address] = silences{first: moment.First(known.first, now), last: moment.Max(known.last, now)}
}

// Has reports whether other servers should be tried before the one at address.
func (s *SilentServers) Has(address string, now time.Time) bool {
	at, ok := s.leftAt[address]
	return ok && now.Sub(at.last) < silentMemory
}

// Except returns the addresses for which Has is true, sorted, and without the given one. Publishers at those servers may not
// reach a newer subscription yet.
func (s *SilentServers) Except(address string, now time.Time) (others []string) {
	for other := range s.leftAt {
		if other != address && s.Has(other, now) {
			others = append(others, other)
		}
	}
	slices.Sort(others)
	return others
}

// RoutesBackAt returns when the routes of a server have recovered at the latest, or the zero time if it was not silent. Add
// must have got the beginning of the silence. The cut was over at answeredAt, and TCP may wait as long again.
func (s *SilentServers) RoutesBackAt(id string, answeredAt time.Time) time.Time {
	if id == "" || !s.Has(id, answeredAt) {
		return time.Time{}
	}
	at := s.leftAt[id]
	longestCut := answeredAt.Sub(at.first) // the routes may not have recovered between the silences
	untilClosed := silentMemory - answeredAt.Sub(at.last)
	wait := min(longestCut, untilClosed, silentMemory/2) // a cut and its wait together end within silentMemory
	return answeredAt.Add(wait + routeRecovery)
}

// MayHaveSecond reports whether a server may be one of several in a cluster. A single leaf node sends its own name as that
// of the cluster. A real cluster can have the name of one of its servers, too, so the number of known addresses counts.
func MayHaveSecond(cluster, serverName string, addresses int) bool {
	return cluster != "" && (cluster != serverName || addresses > 1)
}

// IsConnectionLimit reports whether a server has refused a login because it, or the account, has too many connections.
// Only the text of the -ERR shows that.
func IsConnectionLimit(err error) bool {
	if err == nil {
		return false
	}
	text := strings.ToLower(err.Error())
	return strings.Contains(text, "maximum connections") || strings.Contains(text, "maximum account active connections")
}
