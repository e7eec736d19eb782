package doctor

//vigil:pure

import (
	"cmp"
	"fmt"
	"slices"
)

// This file reports receivers that exist, but that the messages may not reach.

// checkReach reports a barrier between a possible publisher and the subscription of who. sub is nil for a stream.
// Equal subscriptions at one server get one finding.
func (d *diagnosis) checkReach(who string, in interest, sub *Subscriber) {
	key := fmt.Sprintf("%q %q %q %q %p %q", in.server.ID, in.account, in.pattern, in.queue, in.leaf, in.membersAt)
	if d.checked[key] {
		return
	}
	d.checked[key] = true
	b := d.current.barrierTo(in, d.previous)
	if sub != nil {
		for _, t := range d.current.Traces {
			b = cmp.Or(b, d.tracedBarrier(t, in))
		}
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
		server := &d.current.Servers[i]
		for _, stream := range server.Streams {
			if !server.answeredJSZ || stream.Cluster.standing(server) != leader {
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

// tracedBarrier returns a barrier if a server has not passed the traced message on to the subscription's server.
func (d *diagnosis) tracedBarrier(t Trace, in interest) *barrier {
	if t.isDropped() || in.isRelay || t.serverID == in.server.ID || !overlap(in.pattern, cmp.Or(t.MappedTo, d.subject)) {
		return nil
	}
	isPassed := t.leavesCluster || len(t.routes) > 0 // a peer may have the leaf connection
	switch {
	case in.queue != "": // the server chooses one member
		isPassed = isPassed || slices.Contains(t.queues, in.queue)
	case t.cluster != "" && t.cluster == in.server.config.Name:
		isPassed = slices.Contains(t.routes, in.server.Name)
	}
	if isPassed {
		return nil
	}
	return &barrier{Unknown, shortServerName(t.serverName), "a traced message was not passed on", checkLinkRules}
}

const checkLinkRules = "if a publisher uses that server, check the permissions of the routes (import, export) and leaf connections"

// checkTraces compares the traces with the listed receivers. Without any, checkAbsence reports the traces.
func (d *diagnosis) checkTraces() {
	if d.matched == 0 && d.readers == 0 {
		return
	}
	for _, t := range d.current.Traces {
		switch {
		case t.isDropped():
			d.addOnce(Finding{Level: Warning, Kind: kindMapping, Text: "a mapping dropped a traced message", Remedy: completeWeights})
		case t.IsMapped:
			d.checkTracedMapping(t)
		default:
			d.checkDeadEnd(t)
		}
		d.checkTracedRoutes(t)
	}
	d.noteUntraced()
}

// checkDeadEnd reports a server without a receiver, while another one has one. checkReach does not find that for a
// stream, or if only the other server has a mapping.
func (d *diagnosis) checkDeadEnd(t Trace) {
	isReported := slices.ContainsFunc(d.report.Findings, func(f Finding) bool { return f.Kind == kindRoute })
	if len(t.Receivers) == 0 && !d.current.TracesEndNowhere() && !isReported {
		d.add(Finding{Level: Unknown, Kind: kindRoute, Remedy: checkLinkRules + ", and its mappings",
			Text: "messages published at " + shortServerName(t.serverName) + " may be lost: a traced message was not passed on"})
	}
}

// noteUntraced names the servers whose permissions and mappings an ordinary user has not seen.
func (d *diagnosis) noteUntraced() {
	s := d.current
	var names []string
	for i := range s.Servers {
		if server := &s.Servers[i]; !slices.ContainsFunc(s.Traces, func(t Trace) bool { return t.serverID == server.ID }) {
			names = append(names, server.label())
		}
	}
	if s.OwnAccountOnly && len(s.Servers) > 1 && len(names) > 0 {
		slices.Sort(names)
		d.report.Unseen = append(d.report.Unseen, "whether route permissions stop messages that are published at "+listNames(names)+
			": the doctor has no connection or no trace there; "+seeAllAccounts)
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
	if !d.current.hasTrace(d.current.Traces[0].serverID, t.MappedTo) { // the publisher may not use that server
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

// AddTraces adds the traces of one server, without repeats. The first call must be for the doctor's own server.
func (s *Snapshot) AddTraces(traces []Trace) {
	bySubject := func(a, b Trace) int { return cmp.Compare(a.MappedTo, b.MappedTo) }
	for _, t := range slices.SortedFunc(slices.Values(traces), bySubject) {
		// The user's other URLs may lead to another cluster, or have the login of another account.
		isListed := slices.ContainsFunc(s.Servers, func(server Server) bool { return server.ID == t.serverID })
		isRelevant := len(s.Traces) == 0 || t.serverID == s.Traces[0].serverID || isListed
		isSameAccount := len(s.Traces) == 0 || t.account == s.Traces[0].account
		if isRelevant && isSameAccount && !s.hasTrace(t.serverID, t.MappedTo) {
			s.Traces = append(s.Traces, t)
		}
	}
}

func (s *Snapshot) hasTrace(serverID, mappedTo string) bool {
	return slices.ContainsFunc(s.Traces, func(t Trace) bool { return t.serverID == serverID && t.MappedTo == mappedTo })
}

// tracedReceiver returns the first receiver in the traces, or "".
func (s *Snapshot) tracedReceiver() string {
	for _, t := range s.Traces {
		if len(t.Receivers) > 0 {
			return t.Receivers[0]
		}
	}
	return ""
}

// TracesEndNowhere reports whether there are traces, and none has a receiver.
func (s *Snapshot) TracesEndNowhere() bool { return len(s.Traces) > 0 && s.tracedReceiver() == "" }
