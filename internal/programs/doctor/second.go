package doctor

//vigil:pure

import (
	"cmp"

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
			_, inName := wire.CutSecond(c.Name)
			_, inVersion := wire.CutSecond(c.Version)
			if first := cmp.Or(inName, inVersion); first != "" {
				firstOf[keys[c]] = scope + first
			}
		}
	}
	for c, key := range keys {
		keys[c] = earliest(firstOf, key)
	}
	return keys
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
