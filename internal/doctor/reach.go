package doctor

//vigil:pure

import (
	"cmp"
	"fmt"
	"slices"

	subjects "vigil/internal/protocol/subject"
)

// This file reports receivers that exist, but that the messages may not reach.

// checkReach reports a barrier between a possible publisher and the subscription of who. sub is nil for a stream.
// Equal subscriptions at one server get one finding.
func (d *diagnosis) checkReach(who string, in interest, sub *Subscriber) {
	key := fmt.Sprintf("%q %q %q %q %p %q %q", in.server.ID, in.account, in.pattern, in.queue, in.leaf, in.via.name, in.membersAt)
	if d.checked[key] {
		return
	}
	d.checked[key] = true
	d.interests = append(d.interests, in)
	if in.server.ID == "" { // a stream at an unknown server
		return
	}
	b := d.current.barrierTo(in, d.previous)
	for _, t := range d.current.Tracing.Traces {
		b = cmp.Or(b, d.tracedBarrier(t, in))
	}
	if b == nil {
		return
	}
	verb := "may not reach"
	if b.level == Critical {
		verb = "do not reach"
	}
	d.add(Finding{Level: b.level, Kind: kindRoute, Client: sub, Remedy: b.remedy,
		Text: fmt.Sprintf("messages published at %s %s %s at %s: %s", b.from, verb, who, in.server.label(), b.why)})
}

// checkStreamReach is checkReach for the streams that store the messages. Only a stream's leader subscribes.
func (d *diagnosis) checkStreamReach() {
	for i := range d.current.Servers {
		for _, stream := range d.current.Servers[i].Streams {
			server := &d.current.Servers[i]
			if d.current.OwnAccountOnly { // one server has the list of all streams
				server = d.current.leaderOf(stream.Cluster)
			} else if !server.answeredJSZ || stream.Cluster.standing(server) != leader {
				continue
			}
			for _, pattern := range stream.Config.Subjects {
				if subject := d.arrivesAs(stream.Account, pattern); subject != "" {
					d.checkReach("stream "+printable(stream.name()), interest{server: server, account: stream.Account, pattern: pattern, subject: subject}, nil)
				}
			}
		}
	}
}

// leaderOf returns the leader of g, or an empty server if it is unknown.
func (s *Snapshot) leaderOf(g *Group) *Server {
	if i := slices.IndexFunc(s.Servers, func(server Server) bool { return g != nil && server.Name == g.Leader }); i >= 0 {
		return &s.Servers[i]
	}
	return &Server{}
}

// tracedBarrier returns a barrier if a server has not passed the traced message on to the subscription's server.
func (d *diagnosis) tracedBarrier(t Trace, in interest) *barrier {
	isLocal := t.serverID == in.server.ID || in.via.mayLeadTo(t)
	if t.isDropped() || in.isRelay || isLocal || !subjects.Overlap(in.pattern, cmp.Or(t.MappedTo, d.subject)) {
		return nil
	}
	isPassed := t.leavesCluster || len(t.routes) > 0 // a peer may have the leaf connection
	switch {
	case in.queue != "": // the server chooses one member
		isPassed = isPassed || slices.Contains(t.queues, in.queue)
	case t.cluster != "" && t.cluster == in.server.config.Name:
		isPassed = slices.Contains(t.routes, in.server.Name)
	case d.current.server(t.serverID).isHubOf(in.server):
		isPassed = slices.Contains(t.leafs, in.server.Name)
	}
	if isPassed {
		return nil
	}
	return &barrier{Unknown, shortServerName(t.serverName), "a traced message was not passed on", checkLinkRules + restartLeaf}
}

const checkLinkRules = "if a publisher uses that server, check the permissions of the routes (import, export) and leaf connections"

// checkTraces compares the traces with the listed receivers. Without any, checkAbsence reports the traces.
func (d *diagnosis) checkTraces() {
	if d.matched == 0 && d.readers == 0 {
		return
	}
	for _, t := range d.current.Tracing.Traces {
		switch {
		case t.isDropped():
			d.addOnce(Finding{Level: Warning, Kind: kindMapping, Text: "a mapping dropped a traced message", Remedy: completeWeights})
		case t.IsMapped:
			d.checkTracedMapping(t)
		default:
			d.checkDeadEnd(t)
		}
		d.checkTracedRoutes(t)
		if t.imported != "" {
			d.addUnseen(t.imported, seeAllAccounts)
		}
	}
}

// checkDeadEnd reports a server without a receiver, while another one has one. checkReach does not find that for a
// stream at an unknown server, or if only the other server has a mapping.
func (d *diagnosis) checkDeadEnd(t Trace) {
	isReported := slices.ContainsFunc(d.report.Findings, func(f Finding) bool { return f.Kind == kindRoute })
	if len(t.Receivers) == 0 && !d.current.TracesEndNowhere() && !isReported {
		d.add(Finding{Level: Unknown, Kind: kindRoute, Remedy: checkLinkRules + ", and its mappings" + restartLeaf,
			Text: "messages published at " + shortServerName(t.serverName) + " may be lost: a traced message was not passed on"})
	}
}

// checkTracedMapping reports a mapping that has taken the traced message from the listed receivers.
func (d *diagnosis) checkTracedMapping(t Trace) {
	f := Finding{Level: Critical, Kind: kindMapping, Text: "a mapping gave a traced message the subject " + printable(t.MappedTo)}
	switch isRead, _ := d.receiversOf(share{account: d.account, subject: t.MappedTo}); {
	case isRead:
		return
	case len(t.Receivers) == 0:
		f.Text, f.Remedy = f.Text+", which has no subscriber", "subscribe to the new subject, or change the mappings of the account"
	default:
		f.Level, f.Text, f.Remedy = Unknown, f.Text+"; the doctor could not see "+t.Receivers[0], seeAllAccounts
	}
	if !d.current.hasTrace(d.current.Tracing.Traces[0].serverID, t.MappedTo) { // the publisher may not use that server
		f.Level, f.Text = Unknown, "at "+shortServerName(t.serverName)+", "+f.Text
	}
	d.addOnce(f)
}

// checkTracedRoutes reports servers that have a receiver, but have not listed their clients.
func (d *diagnosis) checkTracedRoutes(t Trace) {
	for _, name := range t.routes {
		if !slices.ContainsFunc(d.current.Servers, func(s Server) bool { return s.Name == name }) {
			d.addOnce(Finding{Level: Unknown, Kind: kindUnknown, Remedy: tryAgain + "; or " + seeAllAccounts,
				Text: fmt.Sprintf("%s also passes the messages to %s, which has not answered", shortServerName(t.serverName), shortServerName(name))})
		}
	}
}

func (s *Snapshot) hasTrace(serverID, mappedTo string) bool {
	return slices.ContainsFunc(s.Tracing.Traces, func(t Trace) bool { return t.serverID == serverID && t.MappedTo == mappedTo })
}

// tracedReceiver returns the first receiver in the traces, or "".
func (s *Snapshot) tracedReceiver() string {
	for _, t := range s.Tracing.Traces {
		if len(t.Receivers) > 0 {
			return t.Receivers[0]
		}
	}
	return ""
}

// TracesEndNowhere reports whether there are traces, and none has a receiver.
func (s *Snapshot) TracesEndNowhere() bool {
	return len(s.Tracing.Traces) > 0 && s.tracedReceiver() == ""
}
