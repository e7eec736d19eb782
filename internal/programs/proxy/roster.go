package proxy

import (
	"time"

	"vigil/internal/client/liveness"
)

// roster has the clients that are connected, and those that should be. status guards it.
//
// A retry is a session that has begun while a client with its identity had to reconnect. Its login proves nothing: nats.go
// abandons a slow login, leaves the socket open, and dials again. So a retry keeps the client's gap only until another one
// needs it. It becomes an ordinary session when its client answers a PING.
type roster struct {
	clients map[*session]*clientState // nil for a session before its login; without those that have ended
	retries map[*session]bool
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
	earlier    *gap              // of an earlier connection; nil when the subscriptions are confirmed again
}

func newRoster() roster {
	return roster{
		clients: make(map[*session]*clientState), retries: make(map[*session]bool), lost: make(map[*session]*clientState),
		absent: make(absentees), missing: make(missingClients),
	}
}

// addRetry records a session, if it is a retry.
func (r *roster) addRetry(s *session, id identity) {
	if r.absent.has(id) || r.retryWithGap(id) != nil {
		r.retries[s] = true
	}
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

// isAbandoned reports whether a session that has logged in is a retry that no client needs, and none has used.
func (r *roster) isAbandoned(s *session) bool {
	return r.retries[s] && r.clients[s].earlier == nil && !s.isUsed()
}

// remove removes a session that has ended.
func (r *roster) remove(s *session) {
	if c := r.clients[s]; c != nil && c.stale != nil && !r.retries[s] {
		r.lost[s] = c
	}
	delete(r.clients, s)
	delete(r.retries, s)
}

// awaits reports whether a client with this identity has lost its server, and has not reconnected.
func (r *roster) awaits(id identity) bool { return r.absent.has(id) || len(r.missing[id]) > 0 }

// forgetMissing forgets the clients that have been missing for missingTime, except those that hang.
func (r *roster) forgetMissing(now time.Time) {
	for _, c := range r.lost {
		if !c.hangsSince.IsZero() {
			r.missing.renew(c.id, now)
		}
	}
	r.missing.forget(now)
}

func (r *roster) count() census {
	n := census{byName: make(map[string]int)}
	for s, c := range r.clients {
		if c == nil {
			continue
		}
		n.loggedIn++
		if !r.isAbandoned(s) {
			n.add(c.id, c.hangsSince)
		}
	}
	hanging := make(map[identity]int)
	for _, c := range r.lost {
		if !c.hangsSince.IsZero() && r.awaits(c.id) {
			hanging[c.id]++
			n.add(c.id, c.hangsSince)
		}
	}
	for id, times := range r.missing {
		n.missing += max(0, len(times)-hanging[id])
	}
	return n
}
