package lines_test

import (
	"slices"
	"strings"
	"time"

	"vigil/connection"
)

type fault struct {
	at     time.Duration
	kind   faultKind
	target role
	length time.Duration
}

type faultKind int

const (
	// Faults of a server and its routes.
	pause           faultKind = iota
	pauseEndsRoutes           // the peers have a short ping interval
	powerLoss
	kill
	lameDuck // at its end, the server restarts
	isolate

	// Faults of the route from the target to the server with the next role.
	dropRoute  // it loses its messages
	stallRoute // it keeps them

	// Faults of the network between the host and a server.
	cut
	cutUp
	cutDown

	// These ignore their target.
	slowProgram // the host reads nothing
	lateDriver
	refuseLogins

	// A NAT forgets the host's connections to a server, and drops their packets from then on. New connections work.
	forget

	faultKinds
)

var faultNames = strings.Fields(`pause pauseEndsRoutes powerLoss kill lameDuck isolate dropRoute stallRoute cut cutUp cutDown
	slowProgram lateDriver refuseLogins forget`)

// role selects a server when a fault begins. Without a spare line, spare is the server that the host would try next.
type role int

const (
	own role = iota
	spare
	third
)

var roleNames = strings.Fields("own spare third")

// maxRouteDial is the time in which a server dials a lost route again.
const maxRouteDial = 1500 * ms

func (f fault) is(kinds ...faultKind) bool { return slices.Contains(kinds, f.kind) }
func (f fault) harmsRoutes() bool          { return f.kind <= stallRoute }

// settledAt returns when TCP and the routes have recovered.
func (f fault) settledAt() time.Duration {
	if f.is(isolate, stallRoute, cut, cutUp, cutDown) {
		return f.at + f.length + min(f.length, maxResendGap) + 2*sec
	}
	if f.is(forget) {
		return f.at + maxDeafTime
	}
	return f.at + f.length + 2*sec
}

// judgedAt returns when the host has also noticed the last difference between its lines.
func (f fault) judgedAt() time.Duration { return f.settledAt() + 2*sec }

// incident is a fault that has begun.
type incident struct {
	fault
	servers      []*server     // two for a route
	own          *conn         // at its beginning
	since, until time.Duration // the messages that it can harm; overlapping faults prolong each other
	wasProtected bool
	isAlone      bool // no other fault has an effect at the same time
}

func (i *incident) hits(s *server) bool {
	return !i.is(slowProgram, lateDriver, refuseLogins) && slices.Contains(i.servers, s)
}

func (w *world) isActive(kind faultKind) bool { return w.anywhere[kind] > 0 }
func (w *world) isProgramSlow() bool          { return w.isActive(slowProgram) }

func (w *world) serverWith(r role) *server {
	all := []*server{w.host.own.server}
	if c := w.host.spare; c != nil && c.server != all[0] {
		all = append(all, c.server)
	}
	for _, s := range w.host.order {
		if !slices.Contains(all, s) {
			all = append(all, s)
		}
	}
	return all[int(r)%len(all)]
}

func (w *world) begin(f fault) {
	s := w.serverWith(f.target)
	i := &incident{fault: f, servers: []*server{s}, own: w.host.own, wasProtected: w.host.protection.State == connection.Protected}
	i.isAlone = !slices.ContainsFunc(w.script.faults, func(g fault) bool { return g != f && g.at < f.judgedAt() && f.at < g.judgedAt() })
	i.isAlone = i.isAlone && !i.own.isForgotten // other faults can prolong the effect of forget
	i.since, i.until = f.at, f.settledAt()
	for _, earlier := range w.incidents {
		haveSameEffect := f.harmsRoutes() && earlier.harmsRoutes() || w.script.has(singleServer)
		if f.at < earlier.until && haveSameEffect {
			i.since = min(i.since, earlier.since)
			i.isAlone = i.isAlone && !w.script.has(singleServer) // overlapping cuts have prolonged TCP's backoff
			if f.is(isolate, stallRoute, cut, cutUp, cutDown) {  // TCP's backoff continues
				i.until = f.settledAt() + f.at - i.since
			}
			earlier.until = max(earlier.until, i.until)
		}
	}
	if f.is(dropRoute, stallRoute) {
		i.servers = append(i.servers, w.serverWith(f.target+1))
	}
	w.logf("%s of %v begins", faultNames[f.kind], i.servers)
	w.incidents = append(w.incidents, i)
	w.count(i, 1)
	switch f.kind {
	case pauseEndsRoutes:
		if f.length > 2*sec {
			w.after(2*sec, s.closeRoutes)
		}
	case kill:
		s.closeClients()
		s.newProcess()
	case powerLoss:
		for _, c := range s.clients {
			c.down.unacked, c.down.restarts = nil, c.down.restarts+1
		}
		s.newProcess()
	case lameDuck:
		for _, c := range s.clients {
			c.toClient(func() {
				c.info.InLameDuck = true
				w.host.driver.tick()
			})
		}
	case dropRoute:
		s.closeRoute(i.servers[1])
	case forget:
		for _, c := range w.conns {
			c.isForgotten = c.isForgotten || c.server == s
		}
	}
	w.expectReaction(i)
	w.after(f.length, func() { w.end(i) })
}

func (w *world) count(i *incident, n int) {
	w.anywhere[i.kind] += n
	for _, s := range i.servers {
		s.active[i.kind] += n
	}
}

func (w *world) end(i *incident) {
	w.logf("%s of %v ends", faultNames[i.kind], i.servers)
	w.count(i, -1)
	if i.kind == lameDuck {
		i.servers[0].closeClients()
		i.servers[0].newProcess()
	}
	// The goroutines continue in any order. So after a pause, a PONG can overtake the messages in the routes.
	wake := func(q *queue) { w.after(w.between(0, ms), q.run) }
	for _, c := range w.conns {
		wake(&c.up.reader)
		wake(&c.down.reader)
	}
	for _, s := range w.servers {
		for _, peer := range w.servers {
			if r := s.routes[peer.index]; r != nil {
				wake(&r.reader)
			} else {
				w.after(w.between(0, maxRouteDial), func() { s.dialRoute(peer) })
			}
		}
	}
	w.after(w.between(0, ms), func() {
		for _, q := range w.queues {
			q.run()
		}
	})
}
