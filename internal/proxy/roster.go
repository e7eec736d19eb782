package proxy

import (
	"slices"
	"time"

	"vigil/internal/failover/liveness"
)

// roster has the clients that are connected, and those that should be. status guards it.
//
// A login proves nothing: nats.go abandons a slow one, leaves the socket open, and dials again. So a session counts as
// abandoned if its client has never used it, and has another one.
//
// A retry is a session that has logged in while a client with its identity had to reconnect. It keeps that client's gap
// only until another retry needs it. It becomes an ordinary session when its client answers a PING.
type roster struct {
	clients map[*session]*clientState // nil for a session before its login; without those that have ended
	retries map[*session]bool
	newest  map[identity]*session     // of those that have logged in
	lost    map[*session]*clientState // ended by a loss; the client has not closed its socket yet, and may hang
	absent  absentees
	missing missingClients
}

// clientState is the state of a client that has logged in.
type clientState struct {
	id         identity
	server     *server
	decision   liveness.Decision // the latest of the server's watcher
	hangsSince time.Time         // set while the client hangs, and its server is not watched
	since      time.Time         // of the login or the last resume
	stale      *gap              // of this connection; nil if it is not stale
	revived    *gap              // of this connection, while its EventResumed waits for the PONG after new subscriptions
	earlier    *gap              // of an earlier connection; nil when the subscriptions are confirmed again

	hasSuccessor bool      // a session with the same identity has begun later, and has logged in
	newSince     time.Time // the login of a client that has not reconnected; zero after replaceAfter
}

func (c *clientState) hangs() bool { return !c.hangsSince.IsZero() }

// stuckSince is hangsSince for the health checks. A healthy program without subscriptions may never read.
func (c *clientState) stuckSince(s *session) time.Time {
	if !c.hangs() || !s.interest().hasSubs {
		return time.Time{}
	}
	return c.hangsSince
}

func newRoster() roster {
	return roster{
		clients: make(map[*session]*clientState), retries: make(map[*session]bool), lost: make(map[*session]*clientState),
		newest: make(map[identity]*session), absent: make(absentees), missing: make(missingClients),
	}
}

// add adds a session that has logged in. It gets the gap of an absent client with its identity.
func (r *roster) add(s *session, c *clientState) {
	c.earlier = r.absent.take(c.id)
	if c.earlier != nil || r.retryWithGap(c.id) != nil {
		r.retries[s] = true
	}
	r.clients[s] = c
	other := r.newest[c.id]
	if other != nil && other.began.After(s.began) {
		c.hasSuccessor = true
		return
	}
	if other != nil {
		r.clients[other].hasSuccessor = true
	}
	r.newest[c.id] = s
}

// retryWithGap returns nil if no retry has a gap of this identity.
func (r *roster) retryWithGap(id identity) *clientState {
	for s := range r.retries {
		if c := r.clients[s]; c != nil && c.id == id && c.earlier != nil {
			return c
		}
	}
	return nil
}

// takeGap takes a gap from the absentees, or from a retry. It returns nil for a new client.
func (r *roster) takeGap(id identity) (g *gap) {
	if r.absent.has(id) {
		return r.absent.take(id)
	}
	if other := r.retryWithGap(id); other != nil {
		g, other.earlier = other.earlier, nil
	}
	return g
}

// isAbandoned reports whether the client has left a session after its login. A new client gets hangTime to use it.
func (r *roster) isAbandoned(s *session) bool {
	c := r.clients[s]
	hasOther := r.retries[s] || c.hasSuccessor && c.hangs()
	return hasOther && c.earlier == nil && !s.isUsed()
}

// remove removes a session that has ended.
func (r *roster) remove(s *session) {
	if c := r.clients[s]; c != nil {
		if c.stale != nil && !r.isAbandoned(s) {
			r.lost[s] = c
		}
		if r.newest[c.id] == s {
			delete(r.newest, c.id)
		}
	}
	delete(r.clients, s)
	delete(r.retries, s)
}

// awaits reports whether a client with this identity has lost its server, and has not reconnected.
func (r *roster) awaits(id identity) bool { return r.absent.has(id) || len(r.missing[id]) > 0 }

// forgetMissing forgets the clients that have been missing for missingTime, or whose program has a new name.
func (r *roster) forgetMissing(now time.Time) {
	for _, c := range r.clients {
		if c != nil && !c.newSince.IsZero() && now.Sub(c.newSince) >= replaceAfter {
			r.missing.replace(c.newSince)
			c.newSince = time.Time{}
		}
	}
	r.missing.forget(now)
}

// count returns the census. If expected has names, only these programs can be missing.
func (r *roster) count(expected []string) census {
	n := census{byName: make(map[string]int)}
	for s, c := range r.clients {
		if c != nil && !r.isAbandoned(s) {
			n.loggedIn++
			n.add(c.id, c.stuckSince(s))
		}
	}
	hanging := make(map[identity]int)
	for s, c := range r.lost {
		if c.hangs() && (s.isUsed() || r.awaits(c.id)) {
			hanging[c.id]++
			n.add(c.id, c.stuckSince(s))
		}
	}
	for id, times := range r.missing {
		if len(expected) == 0 || slices.Contains(expected, id.Name) {
			n.missing += max(0, len(times)-hanging[id])
		}
	}
	return n
}
