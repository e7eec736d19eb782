package lines_test

import (
	"fmt"
	"slices"
	"time"

	"vigil/internal/failover/lines"
	"vigil/internal/failover/liveness"
)

// server is a nats-server and its machine.
type server struct {
	*world
	index   int
	id      liveness.ServerID
	starts  int
	active  [faultKinds]int // the faults in effect
	clients []*conn
	routes  [3]*route // by the index of the peer; nil while that route is down
}

// route is one direction of the connection between two servers.
type route struct {
	pipe
	interest subjects // of the peer, as far as its SUBs and UNSUBs have arrived
}

// subjects is a set. Each subscription has a subject of its own.
type subjects uint64

func (s *server) String() string { return s.id.ID }

func (s *server) has(kinds ...faultKind) bool {
	for _, k := range kinds {
		if s.active[k] > 0 {
			return true
		}
	}
	return false
}

func (s *server) isDown() bool   { return s.has(kill, powerLoss) }
func (s *server) isPaused() bool { return s.has(pause, pauseEndsRoutes) }

func (s *server) info() lines.Server {
	info := lines.Server{ServerID: s.id, InLameDuck: s.has(lameDuck)}
	if !s.script.has(singleServer) {
		info.Cluster = "cluster"
	}
	return info
}

// newProcess forgets all connections.
func (s *server) newProcess() {
	s.starts++
	address := string(rune('a' + s.index))
	s.id, s.clients = liveness.ServerID{Address: address, ID: fmt.Sprint(address, s.starts)}, nil
	s.closeRoutes()
}

func (s *server) closeClients() {
	for _, c := range s.clients {
		c.toClient(c.reset)
	}
	s.clients = nil
	s.announce()
}

func (s *server) closeRoutes() {
	for _, peer := range s.servers {
		s.closeRoute(peer)
	}
}

func (s *server) closeRoute(peer *server) {
	if out, in := s.routes[peer.index], peer.routes[s.index]; out != nil {
		out.isClosed, in.isClosed, s.routes[peer.index], peer.routes[s.index] = true, true, nil, nil
	}
}

// dialRoute makes a route that is down, if it can.
func (s *server) dialRoute(peer *server) {
	isAway := func(s *server) bool { return s.isDown() || s.isPaused() || s.has(isolate) }
	if s == peer || s.routes[peer.index] != nil || isAway(s) || isAway(peer) || s.hasRouteFault(dropRoute, peer) {
		return
	}
	s.routes[peer.index], peer.routes[s.index] = s.newRoute(peer), peer.newRoute(s)
	s.announce()
	peer.announce()
}

func (s *server) newRoute(peer *server) *route {
	isCut := func() bool { return s.has(isolate) || peer.has(isolate) || s.hasRouteFault(stallRoute, peer) }
	return &route{clock: &s.clock, delay: s.between(s.script.route/4, s.script.route), isCut: isCut, reader: queue{isBlocked: peer.isPaused}}
}

func (s *server) hasRouteFault(kind faultKind, peer *server) bool {
	return s.has(kind) && peer.has(kind)
}

// announce sends the subjects of this server's clients to its peers.
func (s *server) announce() {
	var all subjects
	for _, c := range s.clients {
		all |= c.subjects
	}
	for _, peer := range s.servers {
		if out, in := s.routes[peer.index], peer.routes[s.index]; out != nil {
			out.send(func() { in.interest = all })
		}
	}
}

// publish routes a message of a local publisher. A queue group gets it once, here if it has a member here.
func (s *server) publish(m *message) {
	isTaken := s.sendToClients(m)
	first := s.rand.IntN(len(s.servers))
	for i := range s.servers {
		peer := s.servers[(first+i)%len(s.servers)]
		if r := s.routes[peer.index]; r != nil && r.interest&m.sub.subject != 0 && !(isTaken && m.sub.IsGroup) {
			isTaken = true
			r.send(func() { peer.sendToClients(m) })
		}
	}
}

func (s *server) sendToClients(m *message) (isTaken bool) {
	for _, c := range slices.Backward(s.clients) {
		if c.subjects&m.sub.subject != 0 && c != m.sender && !(isTaken && m.sub.IsGroup) {
			isTaken = true
			inRoute := s.elapsed - m.at
			c.toClient(func() { s.host.receive(c, arrival{m, c, inRoute, s.now()}) })
		}
	}
	return isTaken
}

// arrival is one copy of a message.
type arrival struct {
	*message
	conn    *conn
	inRoute time.Duration
	readAt  time.Time
}
