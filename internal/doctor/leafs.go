package doctor

//vigil:pure

import (
	"fmt"
	"slices"
	"strings"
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

func (s *Snapshot) mayHaveLeafs() bool { return s.hasLeafs() || len(s.Gaps) > 0 }

// leafMayHaveJetStream reports whether a leaf connection may lead to JetStream. It then has a subscription to the API.
func (s *Snapshot) leafMayHaveJetStream() bool {
	isAPI := func(sub Subscription) bool { return strings.HasPrefix(sub.Subject, "$JS.") }
	for i := range s.Servers {
		server := &s.Servers[i]
		if len(server.Leafs) > 0 {
			return true
		}
		for k := range server.Clients {
			if c := &server.Clients[k]; server.leafEndOf(c).at != nil && (len(c.Subs) < c.NumSubs || slices.ContainsFunc(c.Subs, isAPI)) {
				return true
			}
		}
	}
	return len(s.Gaps) > 0
}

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

// checkUnqueriedHubs reports the unqueried hubs whose messages a leaf node refuses, although it has a receiver.
func (d *diagnosis) checkUnqueriedHubs() {
	for _, e := range d.current.unqueriedLeafs() {
		if e.isSpoke && e.at.deniesImport(d.subject) && d.hasReceiverFor(e) {
			d.addOnce(Finding{Level: Unknown, Kind: kindRoute, Remedy: "if the publisher uses the hub, change that setting, and restart the leaf node",
				Text: fmt.Sprintf("messages published at %s may not reach %s: a remote has the subject in deny_imports", e.label(), e.at.label())})
		}
	}
}

// hasReceiverFor reports whether this side of a leaf connection has a receiver for the messages from the other side.
func (d *diagnosis) hasReceiverFor(e leafEnd) bool {
	if d.account != "" && d.account != e.account {
		return false
	}
	arriving := diagnosis{subject: d.subject, account: e.account, current: d.current}
	arriving.findTargets()
	return slices.ContainsFunc(d.interests, func(in interest) bool {
		isAtOtherEnd := in.via.at != nil && in.via.name == e.name
		return !in.isRelay && !isAtOtherEnd && arriving.arrivesAs(in.account, in.pattern) != ""
	})
}

// leafLabels returns the labels, sorted and without repeats.
func leafLabels(ends []leafEnd) (labels []string) {
	for _, e := range ends {
		labels = append(labels, e.label())
	}
	slices.Sort(labels)
	return slices.Compact(labels)
}
