package faultproxy

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Cluster has what the proxies of a cluster's servers have seen. So the waits of each proxy see all clients,
// also one that moves to another server. A single broker is a cluster of one.
type Cluster struct {
	// Fixed after construction.
	size          int
	started       time.Time
	awaitInterest func(context.Context) error

	mu           sync.Mutex // guards the fields below, and every Proxy, conn and record
	joined       int        // number of proxies that were started
	conns        map[*conn]struct{}
	ended        []*record     // closed connections, the oldest first
	lastID       int           // id of the newest connection
	handshakes   int           // how many connections were sent their first PONG
	changed      chan struct{} // closed and replaced after each change, to wake waiting goroutines
	timeline     timeline
	inboxes      inboxes
	catalog      catalog
	messages     messages         // sent with Publish
	lastFault    *affectedConns   // the last fault that affected a client, or nil
	serverFaults []*affectedConns // the ownFault of each server that has one, the oldest first
	subWaits     int              // number of running waits that need the answers to SUBs
	reported     bool             // a method has returned the timeline for a failed test
}

// Member is a [Backend] that belongs to a cluster.
type Member interface {
	// Cluster returns the same value for all servers of the cluster.
	Cluster() *Cluster
}

// NewCluster returns a cluster of size servers. awaitInterest must wait until each running server knows the
// present subscriptions of the others.
func NewCluster(size int, awaitInterest func(context.Context) error) *Cluster {
	return &Cluster{
		size:          size,
		started:       time.Now(),
		awaitInterest: awaitInterest,
		conns:         make(map[*conn]struct{}),
		changed:       make(chan struct{}),
		inboxes:       newInboxes(),
		catalog:       newCatalog(),
	}
}

// clusterOf returns the cluster of a broker.
func clusterOf(b Backend) *Cluster {
	if member, ok := b.(Member); ok {
		return member.Cluster()
	}
	return NewCluster(1, func(context.Context) error { return nil })
}

// join returns the name of a further server, for the timeline.
func (c *Cluster) join() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.joined++
	if c.size == 1 {
		return "broker"
	}
	return fmt.Sprintf("server-%d", c.joined)
}

// Revoke records that a reload of b has removed a subscription. The -ERR that reports it may arrive only
// after the next wait.
func (c *Cluster) Revoke(b Backend, clientID uint64, sid string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for conn := range c.conns {
		if conn.proxy.backend == b && conn.rec.clientID == clientID {
			conn.rec.refuse(sid, "removed by a reload")
		}
	}
}

// notifyLocked wakes all goroutines in await and AwaitIdle, so that they check their condition again.
func (c *Cluster) notifyLocked() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// selectLocked returns the connections for which wanted returns true, the oldest first.
func (c *Cluster) selectLocked(wanted func(*conn) bool) (selected []*conn) {
	for conn := range c.conns {
		if wanted(conn) {
			selected = append(selected, conn)
		}
	}
	slices.SortFunc(selected, func(a, b *conn) int { return a.rec.id - b.rec.id })
	return selected
}

// openLocked returns the connections to the running brokers, the oldest first.
func (c *Cluster) openLocked() []*record {
	return recordsOfConns(c.selectLocked(func(conn *conn) bool { return conn.state == stateOpen }))
}

func recordsOfConns(conns []*conn) (records []*record) {
	for _, c := range conns {
		records = append(records, c.rec)
	}
	return records
}

// recordsLocked returns the records of all open and closed connections, the oldest first.
func (c *Cluster) recordsLocked() []*record {
	all := slices.Clone(c.ended)
	for conn := range c.conns {
		all = append(all, conn.rec)
	}
	slices.SortFunc(all, func(a, b *record) int { return a.id - b.id })
	return all
}
