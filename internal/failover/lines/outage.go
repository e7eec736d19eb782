package lines

//vigil:pure

import (
	"slices"
	"time"

	"vigil/connection"
	"vigil/internal/base/moment"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
)

// outageState describes the time from ReportLost until ReportResumed. It decides on the deaf window.
type outageState struct {
	loss    *connection.Loss // nil without an outage
	since   time.Time
	from    time.Time // from when messages may have been missed
	hasLeft bool      // the own line has ended with the PONG after its UNSUBs

	// These describe the spare line that is being promoted.
	spare      merge.Summary
	spareSince time.Time
	isCovering bool // it has had subscriptions, or there were none to cover
}

// recordSpare records the last comparison. behindSince is that of a move, and hadAll as in leaving.
func (o *outageState) recordSpare(sum merge.Summary, behindSince time.Time, hadAll bool) {
	if !behindSince.IsZero() {
		sum.BehindSince = behindSince
	}
	hasLeftInStep := o.hasLeft && hadAll
	switch {
	case hasLeftInStep: // later subscriptions were never in effect on the own line
		sum.Missing = 0
		sum.Incomplete = 0
	case !o.hasLeft:
		sum.Missing += sum.Groups // the old server may have had messages for them
	}
	o.spare = sum
	o.isCovering = sum.Subscribed > 0 || hasLeftInStep
}

// recordFailedSpare is called if the spare line ends before it is in use.
func (o *outageState) recordFailedSpare(deafFrom time.Time, gap merge.Gap) {
	untilFailure := o.end(deafFrom, merge.Gap{})
	o.from = untilFailure.From
	if untilFailure.IsCovered { // messages have arrived until its end
		o.from = deafFrom
	} else if o.isCovering {
		o.from = moment.First(o.from, deafFrom)
	}
	o.from = moment.First(o.from, gap.From)
}

// end returns the outage, without the time that the spare line has covered. gap has the messages
// that it could not deliver.
func (o *outageState) end(to time.Time, gap merge.Gap) liveness.Outage {
	// The server itself may have lacked messages. Then all subscriptions did that were not on the
	// spare line yet.
	sum := o.spare
	lackedSince := sum.BehindSince
	if sum.Incomplete > 0 {
		lackedSince = sum.OldestHeld
	}
	from, hasLacked := widen(o.from, lackedSince)
	// A covered move keeps its empty window, although a count of equal messages can be off by the
	// lag between the lines.
	if o.hasLeft && !hasLacked && gap.Discarded == 0 {
		gap = merge.Gap{}
	}
	result := liveness.Outage{
		Cause:   o.loss.Cause,
		From:    moment.First(from, gap.From),
		To:      to,
		HasLeft: o.hasLeft,
	}
	hasSubscribedLate := hasLacked && sum.LastSubscribed.After(lackedSince)
	switch {
	case !o.isCovering, sum.Missing > 0, !gap.To.IsZero():
	case sum.Incomplete > 0 && o.hasLeft:
		// The lines had the time to get in step, so the spare may lack messages.
		result.From = moment.First(result.From, sum.LastSubscribed)
	case sum.Incomplete > 0, hasSubscribedLate:
		result.To = sum.LastSubscribed
		result.HasPeers = true // the spare line relies on routes
	default:
		result.IsCovered = true
		result.CoveredSince = sum.LastSubscribed
	}
	return result
}

// widen moves the beginning of a deaf window back if the server has lacked messages before.
// lackedSince may be zero.
func widen(from, lackedSince time.Time) (_ time.Time, hasLacked bool) {
	if !lackedSince.IsZero() && lackedSince.Before(from) {
		// The first such message was published before the spare line brought it.
		return lackedSince.Add(-merge.Overlap), true
	}
	return from, false
}

// recordSilentOwn is called when the own line is lost.
//
// A server that was silent may have been cut off from its cluster. It then answers clients before
// its routes work again. Until then, it lacks the messages of all other servers, and they lack its
// messages. Afterwards its routes bring old messages, which the program may have got already.
func (m *Machine) recordSilentOwn() {
	if m.outage.loss.Cause.Stale() {
		m.silent.Add(m.facts.Lines[merge.Own].Server.ID, m.outage.from)
	}
}

// recordSilentSpare is called before the spare line is closed.
func (m *Machine) recordSilentSpare() {
	spare := m.facts.Lines[merge.Spare]
	owesPong := !spare.Doubt.Asked.IsZero()
	if spare.HasFailed && owesPong {
		m.silent.Add(spare.Server.ID, moment.Max(spare.Answered, m.spare.since))
	}
}

// maxRouteWait is half of nats-server's default lame_duck_grace_period. The other half is for a
// move to another server.
const maxRouteWait = 5 * time.Second

// awaitsRoutes reports whether a move in lame duck mode keeps a spare line that lacks messages.
// They probably come from a third server that was silent, and a search could lead to just that
// server.
func (m *Machine) awaitsRoutes() bool {
	own := m.facts.Lines[merge.Own].Server
	if !own.InLameDuck || m.facts.IsPublishingPaused {
		return false
	}
	silent := m.silent.Except(own.ID, m.now)
	isSpareSilent := slices.Contains(silent, m.facts.Lines[merge.Spare].Server.ID)
	isThirdSilent := len(silent) > 0 && !isSpareSilent
	return isThirdSilent && m.now.Sub(m.own.lameDuckSince) < maxRouteWait
}
