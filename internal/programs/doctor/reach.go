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
	if b == nil && sub != nil {
		b = d.tracedBarrier(in)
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

// tracedBarrier returns a barrier if the doctor's server has not passed the traced message on to the subscription's server.
func (d *diagnosis) tracedBarrier(in interest) *barrier {
	t := d.current.Trace
	if t == nil || in.isRelay || t.serverID == in.server.ID || !overlap(in.pattern, cmp.Or(t.MappedTo, d.subject)) {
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
	return &barrier{Unknown, shortServerName(t.serverName), "a traced message was not passed on",
		"if the publisher uses that server, check the permissions of its routes (import, export) and leaf connections; otherwise connect to the publisher's server"}
}

// checkTracedMapping reports a mapping that has taken the traced message from the listed receivers.
func (d *diagnosis) checkTracedMapping() {
	t := d.current.Trace
	if t == nil || t.MappedTo == "" || t.MappedTo == d.subject || d.matched == 0 && d.readers == 0 {
		return
	}
	f := Finding{Level: Critical, Kind: kindMapping, Text: "a mapping gave a traced message the subject " + printable(t.MappedTo)}
	switch isRead, _ := d.receiversOf(share{account: d.account, subject: t.MappedTo}); {
	case isRead:
		return
	case len(t.Receivers) == 0:
		f.Text, f.Remedy = f.Text+", which has no subscriber", "subscribe to the new subject, or change the mappings of the account"
	default:
		f.Level, f.Text, f.Remedy = Unknown, f.Text+"; the doctor could not see "+t.Receivers[0], seeAllAccounts
	}
	d.add(f)
}

// checkTracedRoutes reports servers that have a receiver, but have not listed their clients. Without any listed receiver,
// checkAbsence reports them.
func (d *diagnosis) checkTracedRoutes() {
	t := d.current.Trace
	if t == nil || d.matched == 0 && d.readers == 0 {
		return
	}
	for _, name := range t.routes {
		if !slices.ContainsFunc(d.current.Servers, func(s Server) bool { return s.Name == name }) {
			d.addOnce(Finding{Level: Unknown, Kind: kindUnknown, Remedy: tryAgain + "; or " + seeAllAccounts,
				Text: fmt.Sprintf("%s also passes the messages to %s, which has not answered", shortServerName(t.serverName), shortServerName(name))})
		}
	}
}
