package client

import (
	"time"

	"vigil/connection"
)

// Status returns the state of the connection. It never waits for the connection.
func (cl *Client) Status() connection.Status {
	s, c := cl.snapshot()
	if c != nil {
		s.TCP = c.TCP() // its Known is false if c was closed meanwhile
	}
	return s
}

// snapshot returns the Status without its field TCP, and the connection in use, which may be nil.
func (cl *Client) snapshot() (s connection.Status, c *conn) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	s = cl.status
	s.Queued = cl.out.tally
	s.Protection, s.ProtectionErr = cl.protection.State, cl.protection.Err
	if cl.established() {
		s.JetStreamAway = cl.away.since(time.Now())
	}
	if c = cl.own; c != nil {
		s.LastHeard = c.LastHeard()
		s.RTT = c.tracker.pongs.RTT
		if oldest := c.tracker.oldestPingAt(); !oldest.IsZero() {
			s.PongAge = time.Since(oldest)
		}
		s.Unconfirmed = c.tracker.unconfirmed()
	}
	return s, c
}

// HasPeers reports whether the server that was used last is in a cluster, or is a leaf node. "No responders" may then
// mean that another server is down.
func (cl *Client) HasPeers() bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.limits.hasPeers
}

// ServerDomain returns the JetStream domain of the server that was used last. It is empty if the server has none.
func (cl *Client) ServerDomain() string {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.limits.domain
}

// Stats returns the counts since Connect.
func (cl *Client) Stats() connection.Stats {
	n := &cl.counters
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return connection.Stats{
		InMessages: n.inMessages.Load(), InBytes: n.inBytes.Load(),
		OutMessages: n.outMessages, OutBytes: n.outBytes,
		Connections: n.connections.Load(), Losses: n.losses.Load(),
		Reconnects: n.reconnects, SecondLines: n.secondLines, Saved: n.saved, Deaf: n.deaf,
		Unconfirmed: cl.ledger.total.lost, TakenBack: cl.ledger.takenBack, Dropped: cl.ledger.total.dropped,
		ServerErrors: n.serverErrors.Load(), Unknown: n.unknown.Load(),
	}
}

// Report returns the status and the statistics of the client. Like Status, it never waits for the connection.
func (cl *Client) Report() connection.Report {
	r := connection.Report{Client: cl.cfg.Errors.Client, Name: cl.cfg.Name, Stats: cl.Stats(), Refusals: cl.Refusals()}
	r.Status = cl.Status()
	return cl.events.Complete(r, time.Now())
}

// Connected reports whether there is a connection, even if it is suspect.
func (cl *Client) Connected() bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.established() && !cl.closing
}
