package doctor

//vigil:pure

import (
	"slices"

	"vigil/internal/protocol/wire"
)

// This file finds the connections that belong to one client. Equal names and addresses are no proof: the replicas of a
// program have them, too.

// owners has a key for each connection. The two connections of guard.Subscribe or subscriber.Redundant have the same one.
type owners map[*Client]string

// findOwners follows the marks of wire.MarkSecond. After a failover, the first connection may have a mark, too.
func (s *Snapshot) findOwners() owners {
	keys := make(owners)
	firstOf := make(map[string]string)
	for _, server := range s.Servers {
		for i := range server.Clients {
			c := &server.Clients[i]
			scope := c.account() + "\n" // a client must not hide one of another account
			keys[c] = scope + wire.ConnID{ServerID: server.ID, ClientID: c.CID}.Short()
			if _, first := wire.CutSecond(c.Version); first != "" {
				firstOf[keys[c]] = scope + first
			}
		}
	}
	for second, first := range s.pairGuards() {
		firstOf[keys[second]] = keys[first]
	}
	for c, key := range keys {
		keys[c] = earliest(firstOf, key)
	}
	return keys
}

// program has what both connections of a guard have in common. subject is that of one subscription.
type program struct{ account, user, name, ip, subject string }

func (c *Client) program(subject string) program {
	return program{c.account(), c.User, c.Name, c.IP, subject}
}

func (c *Client) isSecondOfGuard() bool { return len(c.Subs) > 0 && wire.IsSecondSID(c.Subs[0].SID) }

// placed is a connection with the ID of its server.
type placed struct {
	*Client
	server string
}

// pairGuards maps a guard's second connection to its first one. The mark does not name it, so equal replicas on
// one machine may get each other's.
func (s *Snapshot) pairGuards() map[*Client]*Client {
	var firsts, seconds []placed
	for _, server := range s.Servers {
		for i := range server.Clients {
			c := placed{&server.Clients[i], server.ID}
			if c.isSecondOfGuard() {
				seconds = append(seconds, c)
			} else {
				firsts = append(firsts, c)
			}
		}
	}
	if len(seconds) == 0 {
		return nil
	}
	p := pairing{make(map[program][]placed), make(map[clientSubject]bool), make(map[*Client]placed)}
	for _, c := range firsts {
		p.addFirst(c)
	}
	pairs, tried := make(map[*Client]*Client), make(map[*Client]bool)
	hasSurvivor := make(map[*Client]bool) // closed first connections with an open second one
	for _, second := range seconds {
		if second.Stop == nil {
			isAssigned := p.assign(second, tried)
			if isAssigned {
				clear(tried) // only now can the failed attempts have another result
				continue
			}
		}
		// The guard may have lost one of its connections, and still have the other.
		candidates := p.candidates(second)
		isOther := func(first placed) bool {
			return (first.Stop == nil) != (second.Stop == nil) && !hasSurvivor[first.Client]
		}
		if i := slices.IndexFunc(candidates, isOther); i >= 0 {
			pairs[second.Client] = candidates[i].Client
			hasSurvivor[candidates[i].Client] = second.Stop == nil
		}
	}
	for first, second := range p.secondOf {
		pairs[second.Client] = first
	}
	return pairs
}

// pairing finds as many pairs of open connections as possible.
type pairing struct {
	firsts       map[program][]placed
	isSubscribed map[clientSubject]bool
	secondOf     map[*Client]placed
}

type clientSubject struct {
	client  *Client
	subject string
}

func (p pairing) addFirst(c placed) {
	for _, sub := range c.Subs {
		if key := c.program(sub.Subject); sub.Queue == "" {
			p.firsts[key] = append(p.firsts[key], c)
			p.isSubscribed[clientSubject{c.Client, sub.Subject}] = true
		}
	}
}

func (p pairing) candidates(second placed) []placed {
	return p.firsts[second.program(second.Subs[0].Subject)]
}

// fits reports whether first is open, is at another server, and has all subjects of second.
func (p pairing) fits(first, second placed) bool {
	isMissing := func(sub Subscription) bool { return !p.isSubscribed[clientSubject{first.Client, sub.Subject}] }
	return first.Stop == nil && first.server != second.server && !slices.ContainsFunc(second.Subs, isMissing)
}

// assign gives second a first connection. If none is free, it moves other second connections to make one free. tried has the
// first connections for which that was attempted.
func (p pairing) assign(second placed, tried map[*Client]bool) bool {
	for _, first := range p.candidates(second) {
		if _, isTaken := p.secondOf[first.Client]; !isTaken && p.fits(first, second) {
			p.secondOf[first.Client] = second
			return true
		}
	}
	for _, first := range p.candidates(second) {
		if tried[first.Client] || !p.fits(first, second) {
			continue
		}
		tried[first.Client] = true
		isFree := p.assign(p.secondOf[first.Client], tried)
		if isFree {
			p.secondOf[first.Client] = second
			return true
		}
	}
	return false
}

// earliest returns the end of the chain of marks that begins at key, and shortens the chain.
func earliest(firstOf map[string]string, key string) string {
	first, isMarked := firstOf[key]
	if !isMarked {
		return key
	}
	delete(firstOf, key) // wrong marks may form a cycle
	firstOf[key] = earliest(firstOf, first)
	return firstOf[key]
}

// connected returns the keys that have an open connection.
func (o owners) connected() map[string]bool {
	keys := make(map[string]bool)
	for c, key := range o {
		if c.Stop == nil {
			keys[key] = true
		}
	}
	return keys
}
