package doctor

//vigil:pure

import (
	"slices"

	"vigil/internal/wire"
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

// placed is a connection with the ID of its server.
type placed struct {
	*Client
	server string
}

// pairGuards returns the first connection for each second one of a guard. The mark does not name it, so equal replicas on
// one machine may get each other's. Their number is right in any case.
func (s *Snapshot) pairGuards() map[*Client]*Client {
	var seconds []placed
	firsts := make(map[program][]placed)
	for _, server := range s.Servers {
		for i := range server.Clients {
			c := placed{&server.Clients[i], server.ID}
			if len(c.Subs) > 0 && wire.IsSecondSID(c.Subs[0].SID) {
				seconds = append(seconds, c)
				continue
			}
			for _, sub := range c.Subs {
				if p := c.program(sub.Subject); sub.Queue == "" {
					firsts[p] = append(firsts[p], c)
				}
			}
		}
	}
	pairs, isTaken := make(map[*Client]*Client), make(map[*Client]bool)
	for _, second := range seconds {
		isOpen := second.Stop == nil // a first connection has one open second, and any number of closed ones
		first := bestFirst(firsts[second.program(second.Subs[0].Subject)], second, func(c placed) bool { return !isOpen || !isTaken[c.Client] })
		if first != nil {
			pairs[second.Client], isTaken[first] = first, isTaken[first] || isOpen
		}
	}
	return pairs
}

// bestFirst prefers a connection that is open, and at another server. It returns nil if none is free.
func bestFirst(candidates []placed, second placed, isFree func(placed) bool) *Client {
	for _, fits := range []func(placed) bool{
		func(c placed) bool { return c.Stop == nil && c.server != second.server && isFree(c) },
		func(c placed) bool { return c.Stop == nil && isFree(c) },
		isFree,
	} {
		if i := slices.IndexFunc(candidates, fits); i >= 0 {
			return candidates[i].Client
		}
	}
	return nil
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
