package doctor

//vigil:pure

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// An ordinary user cannot read the permissions of routes and leaf connections. Only a trace at a server shows that its
// messages pass. This file collects the traces, and lists the servers that need one, and have none.

var traceRemedies = [...]string{
	TraceWildcard:       "pass a subject without wildcards",
	TraceForbidden:      "log in as a user who may publish to the subject and to its own inboxes",
	TraceUnsupported:    "update the servers to nats-server 2.11 or later",
	TraceLoginRefused:   "use a login that each server accepts",
	TraceTooManyServers: "", // only the monitoring helps
	TraceUnanswered:     "try again with a longer --timeout",
	TraceUnreachable:    "pass a URL of each server that works from here (--server URL,URL), and a longer --timeout on a slow link",
	traceNoAddress:      "pass the URL of each server, not of a load balancer: --server URL,URL",
	traceNotOnPage:      runDoctor,
}

// MayHavePeers reports whether an ordinary user's snapshot has a sign of a second server.
func (s *Snapshot) MayHavePeers() bool { return s.InCluster || len(s.Servers) > 1 || s.hasLeafs() }

// ServersToTrace returns the IDs of the untraced servers whose messages need a route or leaf connection.
func (s *Snapshot) ServersToTrace(subject, account string) (ids []string) {
	for _, server := range examine(subject, account, s, nil).untraced() {
		ids = append(ids, server.ID)
	}
	return ids
}

// IsTraced reports whether the snapshot has a trace of the server.
func (s *Snapshot) IsTraced(serverID string) bool {
	return slices.ContainsFunc(s.Tracing.Traces, func(t Trace) bool { return t.serverID == serverID })
}

// AddUnansweredTraces records that a server has not answered all traces. They may have shown a mapping.
func (s *Snapshot) AddUnansweredTraces(f TraceFailure) {
	s.addGap("where the messages go ("+printableUpTo(f.Text, maxReason)+")", tryAgain)
}

// maxReason is the maximum length of the text of a TraceFailure in a report.
const maxReason = 300

// untraced returns the servers that have no trace, although permissions may stop their messages.
func (d *diagnosis) untraced() (servers []*Server) {
	s := d.current
	if !s.OwnAccountOnly || len(s.Servers) < 2 {
		return nil
	}
	hasLeafs := s.hasLeafs()
	for i := range s.Servers {
		from := &s.Servers[i]
		if !s.IsTraced(from.ID) && slices.ContainsFunc(d.interests, func(in interest) bool { return in.needsPermission(from, hasLeafs) }) {
			servers = append(servers, from)
		}
	}
	return servers
}

// needsPermission reports whether messages from a server may cross a route or leaf connection on their way to in.
func (in interest) needsPermission(from *Server, hasLeafs bool) bool {
	// With a wider subscription, a server may choose a remote member, and then drop the message.
	hasLocalMember := slices.Contains(in.membersAt, from.ID) && in.pattern == in.subject
	// A gateway has no permissions. The routes after it are checked for the servers of that cluster.
	usesGateway := !hasLeafs && from.config.Name != "" && in.server.config.Name != "" && from.config.Name != in.server.config.Name
	return from.ID != in.server.ID && !in.isRelay && !hasLocalMember && !usesGateway
}

// noteUntraced lists the untraced servers. A failed address does not show its server's name, so the line has
// one reason for each cause.
func (d *diagnosis) noteUntraced() {
	var names, reasons, remedies []string
	for _, server := range d.untraced() {
		names = append(names, server.label())
	}
	if len(names) == 0 {
		return
	}
	slices.Sort(names)
	failures := slices.SortedFunc(slices.Values(d.current.Tracing.Failures), func(a, b TraceFailure) int {
		return cmp.Or(cmp.Compare(a.Cause, b.Cause), cmp.Compare(a.Text, b.Text))
	})
	if len(failures) == 0 {
		failures = []TraceFailure{{Cause: traceNoAddress, Text: "no known address leads there"}}
	}
	for _, f := range slices.CompactFunc(failures, func(a, b TraceFailure) bool { return a.Cause == b.Cause }) {
		reasons = append(reasons, printableUpTo(f.Text, maxReason))
		if remedy := traceRemedies[f.Cause]; remedy != "" {
			remedies = append(remedies, remedy)
		}
	}
	remedy := "log in as a user of the system account, or pass each server to --monitor"
	if d.current.hasLeafs() { // the system account often ends at a leaf connection
		remedy = monitorBothEnds
	}
	if len(remedies) > 0 {
		remedy = strings.Join(remedies, "; ") + "; or " + remedy
	}
	what := fmt.Sprintf("whether permissions between the servers stop messages published at %s (no trace: %s)", listNames(names), strings.Join(reasons, "; "))
	d.addUnseen(what, remedy)
}

// AddTraces adds the traces of one server, without repeats. The first call must be for the doctor's own server.
func (s *Snapshot) AddTraces(traces []Trace) {
	bySubject := func(a, b Trace) int { return cmp.Compare(a.MappedTo, b.MappedTo) }
	for _, t := range slices.SortedFunc(slices.Values(traces), bySubject) {
		if s.isRelevant(t) && !s.hasTrace(t.serverID, t.MappedTo) {
			s.Tracing.Traces = append(s.Tracing.Traces, t)
		}
	}
}

// isRelevant reports whether t is from the user's account, at a server that is connected to the doctor's own. The user's
// other URLs may lead to another cluster, or have the login of another account.
func (s *Snapshot) isRelevant(t Trace) bool {
	if len(s.Tracing.Traces) == 0 {
		return true
	}
	home, isConnected := s.Tracing.Traces[0], false
	for i := range s.Servers {
		// Permissions or a split may keep a server of a cluster from the list.
		if server := &s.Servers[i]; server.isSelfOrPeer(t.serverID, t.cluster) {
			if server.localAccount != "" {
				return t.account == server.localAccount
			}
			isConnected = true
		}
	}
	if isConnected || t.serverID == home.serverID {
		return t.account == home.account
	}
	return s.isBeyondLeaf(t) // the name of the account there is unknown
}
