package doctor

//vigil:pure

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	subjects "vigil/internal/protocol/subject"
)

// This file decides whether messages pass from one server to another, by routes, gateways and leaf connections.

// linkConfig has a server's settings for its connections to other servers.
type linkConfig struct {
	routes   RouteRules
	gateways []remoteGateway // may include the server's own cluster
	hubs     []remoteHub
}

// RouteRules are the permissions in the block "cluster" of a server.
type RouteRules struct {
	Import *Subjects `json:"import"` // subscriptions that it announces to the others
	Export *Subjects `json:"export"` // subscriptions of the others that it serves
}

// remoteGateway is a gateway in a server's configuration.
type remoteGateway struct {
	Name string `json:"name"`
}

// remoteHub is a remote in a leaf node's configuration.
type remoteHub struct {
	Deny struct {
		Exports []string `json:"exports"`
		Imports []string `json:"imports"`
	} `json:"deny"`
}

// interest is a subscription of a client or stream, as the other servers see it.
type interest struct {
	server           *Server
	account, pattern string
	subject          string  // of the messages
	leaf             *Leaf   // the connection that has subscribed for its clients; nil for other subscriptions
	via              leafEnd // the same connection, also for an ordinary user
	isRelay          bool    // it leads to a server in the snapshot, perhaps back to the publisher
	queue            string
	// membersAt has the IDs of the servers with a member of the queue group. A message needs to reach only one of them.
	// That is not so for a guard: while its first server answers, it delivers only the messages from there.
	membersAt []string
}

// barrier is a reason why messages from another server may not reach a subscription.
type barrier struct {
	level  Level  // Critical for a fault; Unknown if it may be intended, or is not proven
	from   string // the other server's label
	why    string
	remedy string
}

const checkNetwork = "check the network between these servers, and their logs"

// restartLeaf follows a remedy with a leaf connection's permissions. A reload of nats-server does not apply them to an open connection.
const restartLeaf = "; restart a leaf node after you change its permissions"

// lacksRoute reports whether s and other are in one cluster, and both report that they are not connected. A third server
// does not pass their messages on.
func (s *Server) lacksRoute(other *Server) bool {
	isSameCluster := s.config.Name != "" && s.config.Name == other.config.Name && s.config.Port != 0 && other.config.Port != 0
	return s.ID != other.ID && isSameCluster && s.answeredRoutez && other.answeredRoutez && !s.hasRoute(other.ID) && !other.hasRoute(s.ID)
}

// isSelfOrPeer reports whether the server with this ID and cluster name is s, or is in the cluster of s.
func (s *Server) isSelfOrPeer(id, cluster string) bool {
	return id == s.ID || cluster != "" && cluster == s.config.Name
}

func (s *Server) hasRoute(id string) bool {
	return slices.ContainsFunc(s.Peers, func(p Peer) bool { return p.ID == id })
}

// lacksGateway reports whether s is not connected to a cluster that is not its own.
func (s *Server) lacksGateway(cluster string) bool {
	_, isConnected := s.gateways[cluster]
	return s.cluster != "" && cluster != s.cluster && !isConnected && len(s.gaps) == 0
}

// missingLinks describes the routes between running servers, the gateways and the leaf connections that are down.
func (s *Snapshot) missingLinks() (texts []string) {
	for i := range s.Servers {
		server := &s.Servers[i]
		for k := range i {
			if other := &s.Servers[k]; server.lacksRoute(other) {
				texts = append(texts, fmt.Sprintf("the cluster is split: there is no route between %s and %s", other.label(), server.label()))
			}
		}
		for _, gateway := range server.links.gateways {
			if server.lacksGateway(gateway.Name) {
				texts = append(texts, fmt.Sprintf("cluster %s is in the gateways of %s, but is not connected", printable(gateway.Name), server.label()))
			}
		}
		if len(server.Leafs) < len(server.links.hubs) && len(server.gaps) == 0 {
			texts = append(texts, fmt.Sprintf("the leaf node %s is not connected to a hub in its remotes", server.label()))
		}
	}
	return texts
}

// server returns the server with this ID, or nil. s may be nil.
func (s *Snapshot) server(id string) *Server {
	if s == nil {
		return nil
	}
	if i := slices.IndexFunc(s.Servers, func(server Server) bool { return server.ID == id }); i >= 0 {
		return &s.Servers[i]
	}
	return nil
}

// barrierTo returns the worst barrier that the monitoring shows, or nil. previous may be nil.
func (s *Snapshot) barrierTo(in interest, previous *Snapshot) *barrier {
	return cmp.Or(s.split(in), s.routeDenial(in), s.stalledRoute(in.server, previous), s.missingPath(in))
}

// isLoneSeed reports whether s listens for routes, but neither has nor dials any. Its peers may be cut off. But many single
// servers have such a configuration, so it is not a finding.
func (s *Server) isLoneSeed() bool {
	return s.config.Port != 0 && len(s.config.Routes) == 0 && s.answeredRoutez && len(s.Peers) == 0
}

// split returns a barrier if a running server has lost its route or gateway to the subscription's server.
func (s *Snapshot) split(in interest) *barrier {
	to := in.server
	for i := range s.Servers {
		from := &s.Servers[i]
		needsGateway := slices.Contains(from.links.gateways, remoteGateway{to.cluster}) || slices.Contains(to.links.gateways, remoteGateway{from.cluster})
		switch {
		case slices.Contains(in.membersAt, from.ID), slices.ContainsFunc(in.membersAt, from.hasRoute):
		case from.lacksRoute(to):
			return &barrier{Critical, from.label(), "there is no route between these servers", checkNetwork}
		case needsGateway && from.lacksGateway(to.cluster):
			return &barrier{Critical, from.label(), "the gateway to cluster " + printable(to.cluster) + " is not connected", checkNetwork}
		}
	}
	return nil
}

// routeDenial returns a barrier if the permissions of a route stop the subscription or the messages. A server reports the
// rules of its peers, so these need not be in the snapshot.
func (s *Snapshot) routeDenial(in interest) *barrier {
	const remedy = "if the publisher uses that server, change the permissions in the block \"cluster\"; to find out, " + traceFromPublisher
	imports := in.server.links.routes.Import
	for _, peer := range in.server.Peers {
		from := shortServerName(cmp.Or(peer.Name, peer.ID))
		// A server that knows a remote member of a queue group may choose it, and then drop the message.
		mayChoose := imports.allowsAll(in.pattern) && peer.Export.allowsAll(in.pattern)
		switch {
		case slices.Contains(in.membersAt, peer.ID) && !mayChoose:
		case !imports.allowsAll(in.pattern): // only the exporting server filters single messages
			return &barrier{Unknown, from, "the route permissions of " + in.server.label() + " do not import them", remedy}
		case !peer.Export.allowsAll(in.pattern), peer.Export.denial(in.subject, "") != "":
			return &barrier{Unknown, from, "the route permissions of " + from + " do not export them", remedy}
		}
	}
	return nil
}

// stalledRoute returns a barrier if messages were on their way to the server to in the previous snapshot, and none has
// arrived since. Routes stay open for a while after the network is cut.
func (s *Snapshot) stalledRoute(to *Server, previous *Snapshot) *barrier {
	before := previous.server(to.ID)
	if before == nil || to.Now.Sub(before.Now) < stuckAfter {
		return nil
	}
	for _, peer := range to.Peers {
		from := previous.server(peer.ID)
		if from == nil {
			continue
		}
		_, sent := from.routeTraffic(to.ID)
		receivedBefore, _ := before.routeTraffic(from.ID)
		received, _ := to.routeTraffic(from.ID)
		if sent > received && received == receivedBefore {
			return &barrier{Unknown, from.label(), "their route is open, but has delivered none of the waiting messages for " + formatDuration(to.Now.Sub(before.Now)),
				checkNetwork + "; vigil doctor SUBJECT --watch shows whether the route is only slow"}
		}
	}
	return nil
}

// routeTraffic counts the messages on all routes to the peer with this ID.
func (s *Server) routeTraffic(id string) (received, sent int64) {
	for _, peer := range s.Peers {
		if peer.ID == id {
			received, sent = received+peer.InMsgs, sent+peer.OutMsgs
		}
	}
	return received, sent
}

// missingPath returns a barrier if a server may have publishers, but no connections lead from it to the subscription.
func (s *Snapshot) missingPath(in interest) *barrier {
	if in.leaf != nil { // the subscriber itself is on another server
		if leafDenies(in.server, &Server{}, *in.leaf, in.subject) {
			return &barrier{Unknown, in.server.label(), "a remote has the subject in deny_exports", "if the hub needs the messages, change that setting, and restart the leaf node"}
		}
		return nil
	}
	reached := []*Server{in.server}
	for _, id := range in.membersAt {
		reached = append(reached, s.server(id))
	}
	for i := 0; i < len(reached); i++ { // reached grows
		for k := range s.Servers {
			if from := &s.Servers[k]; !slices.Contains(reached, from) && s.mayPass(from, reached[i], in) {
				reached = append(reached, from)
			}
		}
	}
	for i := range s.Servers {
		from := &s.Servers[i]
		if slices.Contains(reached, from) {
			continue
		}
		// The two ends of a leaf connection may have different names for the account.
		sharesAccount := slices.ContainsFunc(from.Clients, func(c Client) bool { return c.Stop == nil && c.account() == in.account }) ||
			slices.ContainsFunc(in.server.Leafs, func(l Leaf) bool { return l.Name == from.Name && l.Account == in.account })
		if sharesAccount {
			return &barrier{Unknown, from.label(), "no route, gateway or leaf connection passes them on",
				"if the publisher uses that server, check the leaf connections and their permissions" + restartLeaf + "; to find out, " + traceFromPublisher}
		}
	}
	return nil
}

// mayPass reports whether from may send the messages to the server to, directly or through a server that was not queried.
func (s *Snapshot) mayPass(from, to *Server, in interest) bool {
	_, hasGateway := from.gateways[to.cluster]
	if from.query == nil || len(from.gaps) > 0 || hasGateway || from.hasRoute(to.ID) {
		return true
	}
	hasUnseenPeer := slices.ContainsFunc(from.Peers, func(p Peer) bool { return s.server(p.ID) == nil })
	for _, id := range from.gateways {
		hasUnseenPeer = hasUnseenPeer || s.server(id) == nil
	}
	return hasUnseenPeer || slices.ContainsFunc(from.Leafs, func(leaf Leaf) bool {
		isSeen := slices.ContainsFunc(s.Servers, func(other Server) bool { return other.Name == leaf.Name })
		isWanted := slices.ContainsFunc(leaf.Subjects, func(entry string) bool {
			pattern, _, _ := strings.Cut(entry, " ")
			return subjects.Overlap(pattern, in.subject)
		})
		return isWanted && (!isSeen || leaf.Name == to.Name) && !leafDenies(from, to, leaf, in.subject)
	})
}

// leafDenies reports whether deny_exports or deny_imports stop subject on a leaf connection of from. A server does not report
// which of its remotes has made a connection, so each of them counts.
func leafDenies(from, to *Server, leaf Leaf, subject string) bool {
	if leaf.IsSpoke {
		return slices.ContainsFunc(from.links.hubs, func(hub remoteHub) bool { return denies(hub.Deny.Exports, subject) })
	}
	return to.deniesImport(subject)
}

func (s *Server) deniesImport(subject string) bool {
	return slices.ContainsFunc(s.links.hubs, func(hub remoteHub) bool { return denies(hub.Deny.Imports, subject) })
}

func denies(entries []string, subject string) bool {
	return (&Subjects{Deny: entries}).denial(subject, "") != ""
}

// leafOf returns the leaf connection that nats-server also lists as the client c, or nil.
func (s *Server) leafOf(c *Client) *Leaf {
	if i := slices.IndexFunc(s.Leafs, func(l Leaf) bool { return l.IP == c.IP && l.Port == c.Port && l.Account == c.account() }); i >= 0 {
		return &s.Leafs[i]
	}
	return nil
}

// namesAt returns the names that account may have at server. A leaf connection can join accounts with different names,
// and each server reports only its own. A name that both ends have counts as one account.
func (s *Snapshot) namesAt(server *Server, account string) (names []string) {
	for _, leaf := range server.Leafs {
		i := slices.IndexFunc(s.Servers, func(other Server) bool { return other.Name == leaf.Name })
		if i < 0 {
			continue
		}
		other := &s.Servers[i]
		if other.hasLeaf(server, account) && !server.hasLeaf(other, account) && !other.hasLeaf(server, leaf.Account) {
			names = append(names, leaf.Account)
		}
	}
	if len(names) == 0 {
		return []string{account}
	}
	return names
}

func (s *Server) hasLeaf(other *Server, account string) bool {
	return slices.ContainsFunc(s.Leafs, func(leaf Leaf) bool { return leaf.Name == other.Name && leaf.Account == account })
}

// leafEnd is one end of a leaf connection. The zero value means that there is no such connection.
type leafEnd struct {
	at      *Server
	account string
	name    string // of the server at the other end; an ordinary user gets "" for a hub
	isSpoke bool   // the other end is the hub; false if unknown
}

// leafEndOf returns the leaf connection that s lists as the client c.
func (s *Server) leafEndOf(c *Client) leafEnd {
	if leaf := s.leafOf(c); leaf != nil {
		return leaf.endAt(s)
	}
	if c.Kind == leafKind && c.Stop == nil {
		return leafEnd{at: s, account: c.account(), name: c.Name}
	}
	return leafEnd{}
}

func (l Leaf) endAt(s *Server) leafEnd {
	return leafEnd{at: s, account: l.Account, name: l.Name, isSpoke: l.IsSpoke}
}

// label names the server at the other end.
func (e leafEnd) label() string {
	if e.name == "" {
		return "the hub of " + e.at.label()
	}
	return shortServerName(e.name)
}

// mayLeadTo reports whether t may be from the server at the other end.
func (e leafEnd) mayLeadTo(t Trace) bool {
	return e.at != nil && !e.at.isSelfOrPeer(t.serverID, t.cluster) && (e.name == "" || e.name == t.serverName)
}

// isSingleLeaf reports whether s is a leaf node without a cluster. It reports its own name as the cluster's.
func (s *Server) isSingleLeaf() bool { return s.Name != "" && s.config.Name == s.Name }

// isHubOf reports whether s can reach leaf only by its own leaf connection. s may be nil.
func (s *Server) isHubOf(leaf *Server) bool {
	return s != nil && leaf.isSingleLeaf() && slices.ContainsFunc(s.Clients, func(c Client) bool { return s.leafEndOf(&c).name == leaf.Name })
}
