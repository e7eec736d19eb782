package proxy

import (
	"time"

	"vigil/connection"
	"vigil/heartbeat"
)

// Report makes the proxy a connection.Reporter. The statistics are sums for all clients. The status is that of the client
// that has been deaf for the longest time. Without clients, it shows whether a server answers and accepts logins.
func (p *Proxy) Report() connection.Report {
	st := p.status
	r := connection.Report{Client: "proxy", Name: p.cfg.Name, Stats: st.hub.Stats()}
	r.Stats.InMessages, r.Stats.InBytes = st.received.messages.Load(), st.received.bytes.Load()
	r.Stats.OutMessages, r.Stats.OutBytes = st.sent.messages.Load(), st.sent.bytes.Load()
	r.Stats.ServerErrors = st.serverErrors.Load()
	status, attemptErr := st.worst()
	r.Status = status
	r = st.hub.Complete(r, time.Now())
	if status.State != connection.StateConnected {
		r.AttemptErr = attemptErr
	}
	return r
}

// Clients returns the number of clients that are logged in.
func (p *Proxy) Clients() (n int) {
	p.status.mu.Lock()
	defer p.status.mu.Unlock()
	for _, c := range p.status.clients {
		if c != nil {
			n++
		}
	}
	return n
}

// worst returns the status for Report, and the error of the last attempt to connect.
func (st *status) worst() (worst connection.Status, attemptErr error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	worst, hasClient := st.servers, false
	add := func(s connection.Status) {
		since, isDeaf := s.Deaf()
		worstSince, worstIsDeaf := worst.Deaf()
		if !hasClient || isDeaf && (!worstIsDeaf || since.Before(worstSince)) {
			worst, hasClient = s, true
		}
	}
	for _, a := range st.absent {
		for _, g := range a.gaps {
			add(g.status())
		}
	}
	for _, c := range st.clients {
		if c != nil {
			add(c.status())
		}
	}
	if st.failedLogins != nil && !hasClient {
		worst = *st.failedLogins
	}
	return worst, st.lastErr
}

func (g *gap) status() connection.Status {
	return connection.Status{State: connection.StateReconnecting, Since: g.loss.At, Server: g.server.url, LastHeard: g.lastHeard, Loss: g.loss}
}

func (c *clientState) status() connection.Status {
	switch {
	case c.earlier != nil:
		return c.earlier.status()
	case c.stale != nil:
		return c.stale.status()
	case c.hang != nil:
		return connection.Status{State: connection.StateSuspect, Since: c.hang.At, Server: c.server.url, LastHeard: c.hang.At, Loss: c.hang}
	}
	known := c.server.evidence()
	s := connection.Status{
		State: connection.StateConnected, Since: c.since, Server: c.server.url, LastHeard: c.server.Activity.LastHeard(),
		RTT: known.rtt, Unconfirmed: known.unconfirmed, Promise: c.decision.Promise, Evidence: c.decision.Evidence,
	}
	if c.decision.State == heartbeat.StateSuspect {
		s.State = connection.StateSuspect
	}
	return s
}
