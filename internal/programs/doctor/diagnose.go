package doctor

//vigil:pure

import "slices"

// This file decides whether OK is true. The receivers that the doctor has seen prove nothing about a gap: it may hide a
// mapping, a permission, or another receiver that is stuck.

// Diagnose reports why subscribers to subject may receive nothing. subject may contain wildcards.
//
// account is the account in which the messages are published. "" is the account of the current user or,
// if that is unknown, any account. previous is an earlier snapshot, or nil. Diagnose sets StuckSince
// and SlowSince of the clients in current. To keep these times, pass current as previous in the next
// call.
func Diagnose(subject, account string, current, previous *Snapshot) Report {
	d := examine(subject, account, current, previous)
	d.checkProof()
	d.noteUnqueried()
	d.finish()
	return d.report
}

// checkProof turns an OK without proof into Unknown. It adds nothing to a report that has a problem already.
func (d *diagnosis) checkProof() {
	if d.hasProblem() {
		return
	}
	if d.current.OwnAccountOnly {
		d.checkUntraced()
	} else {
		d.checkUnqueriedLeafs()
	}
	for _, gap := range slices.Concat(d.current.Gaps, d.tracedGaps()) {
		if d.mayHideLoss(gap) {
			d.addOnce(Finding{Level: Unknown, Kind: kindUnknown, Remedy: gap.Remedy,
				Text: "no problem was found, but the doctor could not see " + gap.What})
		}
	}
}

func (d *diagnosis) hasProblem() bool {
	return slices.ContainsFunc(d.report.Findings, func(f Finding) bool { return f.Level > Note })
}

func (d *diagnosis) mayHideLoss(gap Gap) bool {
	switch gap.kind {
	case gapAccounts:
		return false
	case gapPeers:
		return d.unseenPeerMayReceive()
	case gapStreams:
		return len(d.streams) > 0 || d.current.mayHaveStream()
	}
	return true
}

// tracedGaps returns the receivers in the traces that are in no list of clients.
func (d *diagnosis) tracedGaps() (gaps []Gap) {
	if d.matched == 0 && d.readers == 0 {
		return nil // such a receiver has answered the probe
	}
	for _, t := range d.current.Tracing.Traces {
		hasPlainSubscriber := slices.Contains(t.queues, "")
		if hasPlainSubscriber && d.current.server(t.serverID) == nil && !d.current.isBeyondLeaf(t) { // a leaf connection is in the list
			gaps = append(gaps, Gap{What: "the subscribers at " + shortServerName(t.serverName), Remedy: seeAllServers})
		}
	}
	return gaps
}

// unseenPeerMayReceive reports whether a server of the cluster that was not queried may have a receiver. Its routes show its
// subscriptions, unless permissions hide them.
func (d *diagnosis) unseenPeerMayReceive() bool {
	var subjects []string // a route does not list the accounts of its subscriptions
	for _, inAccount := range d.targets {
		subjects = append(subjects, inAccount...)
	}
	for _, server := range d.current.Servers {
		for _, peer := range server.Peers {
			mayReceive := func(subject string) bool {
				isHidden := len(peer.Subjects) < peer.NumSubs || !peer.Import.allowsAll(subject) || !server.links.routes.Export.allowsAll(subject)
				return isHidden || slices.ContainsFunc(peer.Subjects, func(pattern string) bool { return overlap(pattern, subject) })
			}
			if d.current.server(peer.ID) == nil && slices.ContainsFunc(subjects, mayReceive) {
				return true
			}
		}
	}
	return false
}

// mayHaveStream reports whether the messages may belong to a stream, if the list of streams has failed.
func (s *Snapshot) mayHaveStream() bool {
	if !slices.ContainsFunc(s.Servers, func(server Server) bool { return !server.lacksJetStream }) {
		return false
	}
	if slices.ContainsFunc(s.Tracing.Traces, func(t Trace) bool { return t.isStored }) {
		return true
	}
	if !s.MayPublish(streamListAPI) { // normal for a user without streams
		return false
	}
	// A cluster that does not answer may have lost its leaders. A stream without a leader is in no trace.
	return s.InCluster || slices.ContainsFunc(s.Servers, func(server Server) bool { return !s.IsTraced(server.ID) })
}
