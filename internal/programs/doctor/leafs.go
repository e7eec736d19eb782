package doctor

//vigil:pure

import (
	"fmt"
	"slices"
)

// This file finds the leaf nodes and hubs that were not queried. One end of a leaf connection does not report the
// permissions at the other end, nor which subscriptions have arrived there.

const monitorBothEnds = "pass each server to --monitor, including leaf nodes and hubs"

// leafEnds returns the open leaf connections of all servers.
func (s *Snapshot) leafEnds() (ends []leafEnd) {
	for i := range s.Servers {
		server := &s.Servers[i]
		for _, leaf := range server.Leafs {
			ends = append(ends, leaf.endAt(server))
		}
		if len(server.Leafs) > 0 {
			continue
		}
		for k := range server.Clients { // an ordinary user gets only this list
			if end := server.leafEndOf(&server.Clients[k]); end.at != nil {
				ends = append(ends, end)
			}
		}
	}
	return ends
}

func (s *Snapshot) hasLeafs() bool { return len(s.leafEnds()) > 0 }

// unqueriedLeafs returns the leaf connections whose other server is not in the snapshot.
func (s *Snapshot) unqueriedLeafs() []leafEnd {
	ends := s.leafEnds()
	return slices.DeleteFunc(slices.Clone(ends), func(e leafEnd) bool {
		return slices.ContainsFunc(ends, func(back leafEnd) bool {
			return back.at != e.at && (back.at.Name == e.name || e.name == "" && back.name == e.at.Name)
		})
	})
}

// isBeyondLeaf reports whether t may be from a leaf node or hub that has not listed its clients.
func (s *Snapshot) isBeyondLeaf(t Trace) bool {
	return s.server(t.serverID) == nil && slices.ContainsFunc(s.unqueriedLeafs(), func(e leafEnd) bool { return e.mayLeadTo(t) })
}

// unprovenLeafs returns the unqueried leaf connections that messages must cross to reach a receiver, unless the other
// server has a trace.
func (d *diagnosis) unprovenLeafs() (ends []leafEnd) {
	s := d.current
	reach := make(map[string]*diagnosis) // by account: the targets of the messages that arrive in it
	for _, e := range s.unqueriedLeafs() {
		isTraced := slices.ContainsFunc(s.Tracing.Traces, func(t Trace) bool { return s.server(t.serverID) == nil && e.mayLeadTo(t) })
		if isTraced || d.account != "" && d.account != e.account {
			continue
		}
		if reach[e.account] == nil {
			reach[e.account] = &diagnosis{subject: d.subject, account: e.account, current: s}
			reach[e.account].findTargets()
		}
		needsLeaf := func(in interest) bool {
			isAtOtherEnd := in.via.at != nil && in.via.name == e.name
			return !in.isRelay && !isAtOtherEnd && reach[e.account].arrivesAs(in.account, in.pattern) != ""
		}
		if slices.ContainsFunc(d.interests, needsLeaf) {
			ends = append(ends, e)
		}
	}
	return ends
}

// checkUnqueriedLeafs reports the unprovenLeafs, for the system account and the monitoring.
func (d *diagnosis) checkUnqueriedLeafs() {
	ends := d.unprovenLeafs()
	for _, e := range ends {
		if e.isSpoke && e.at.deniesImport(d.subject) {
			d.addOnce(Finding{Level: Unknown, Kind: kindRoute, Remedy: "if the publisher uses the hub, change that setting",
				Text: fmt.Sprintf("messages published at %s may not reach %s: a remote has the subject in deny_imports", e.label(), e.at.label())})
		}
	}
	if len(ends) > 0 {
		d.add(Finding{Level: Unknown, Kind: kindRoute, Remedy: monitorBothEnds,
			Text: "permissions of a leaf connection may stop messages published at " + listNames(leafLabels(ends)) + ", which the doctor has not queried"})
	}
}

// leafLabels returns the labels, sorted and without repeats.
func leafLabels(ends []leafEnd) (labels []string) {
	for _, e := range ends {
		labels = append(labels, e.label())
	}
	slices.Sort(labels)
	return slices.Compact(labels)
}
