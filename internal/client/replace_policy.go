package client

//vigil:pure

import (
	"time"

	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/moment"
)

// Lines selects when a subscription is also made at a second server.
type Lines uint8

const (
	// OnDoubt subscribes there while the server in use is in doubt, if Config.SecondLine is set.
	OnDoubt Lines = iota
	// Always keeps the subscription at two servers.
	Always
	// OnLeave subscribes there only when the client leaves a server that still answers. It is for subscriptions whose
	// messages the client requests itself, and for queue groups.
	OnLeave
)

// scope selects the subscriptions of the second line. Each scope includes the previous one.
type scope uint8

const (
	noScope     scope = iota
	alwaysScope       // those with Always
	doubtScope        // and those with OnDoubt
	leaveScope        // all
)

// includes reports whether a subscription belongs on the second line.
func (s scope) includes(l Lines) bool {
	return s >= [...]scope{Always: alwaysScope, OnDoubt: doubtScope, OnLeave: leaveScope}[l]
}

const (
	// lingerAfterDoubt is how long the second line stays after the last doubt.
	lingerAfterDoubt = 2 * time.Second
	// lingerAfterAlways is the same after the last subscription with Always, so that short ones do not cost a login each.
	lingerAfterAlways = 2 * merge.Overlap
	// maxJoin limits the wait for the lines to get in step, before the client leaves a server in lame duck mode.
	maxJoin = 2 * time.Second
)

// lineFacts describes the lines at one moment.
type lineFacts struct {
	liveness.Doubt
	answers    liveness.Answers
	isStale    bool
	inLameDuck bool
	hasAlways  bool  // the server is in a cluster, and a subscription has Always
	hasOnDoubt bool  // the server is in a cluster, a subscription has OnDoubt, and Config.SecondLine is set
	lastSID    int64 // of the newest subscription

	hasSecond       bool // a second line is open
	hasPeer         bool // it goes to another server of the same cluster
	hasSecondAnswer bool // since the last comparison, it has confirmed or refused a subscription, or sent an awaited PONG
	isFull          bool // since the last comparison, its held messages have passed their limit
}

// linePolicy decides which subscriptions need a second line, and when the client changes to it.
type linePolicy struct {
	falseDoubts liveness.FalseDoubts
	doubtedAt   time.Time // the last moment of a doubt that needs a second line; zero when that line is not needed any more
	alwaysAt    time.Time // the last moment with a subscription with Always
	behindSince time.Time // not zero while the client leaves a main line that is behind: when its first message was due
	leaveSince  time.Time // since when the second line has leaveScope
	isCutOff    bool      // the main line is behind because its server cannot reach JetStream
}

// leaveCutOff makes the client leave a server that has not reached JetStream since the given time. There is a second line.
func (p *linePolicy) leaveCutOff(since time.Time) { p.behindSince, p.isCutOff = since, true }

// scope returns the subscriptions that need a second line now. If only time passes, the result may change at next, which
// may be zero.
func (p *linePolicy) scope(f lineFacts, now time.Time) (s scope, next time.Time) {
	if f.hasOnDoubt && f.WasFlowing() {
		next = f.At(p.falseDoubts.Wait(now))
	}
	switch {
	case f.hasOnDoubt && f.isStale, moment.IsDue(next, now):
		p.doubtedAt, next = now, time.Time{}
	case p.doubtedAt.IsZero():
	case !f.hasSecond || now.Sub(p.doubtedAt) >= lingerAfterDoubt: // a login that is not finished ends at once
		p.doubtedAt = time.Time{}
		p.falseDoubts.Add(now)
	}
	if !f.hasSecond {
		p.behindSince, p.leaveSince, p.isCutOff = time.Time{}, time.Time{}, false
	}
	switch {
	case f.inLameDuck || !p.behindSince.IsZero():
		if f.hasSecond && p.leaveSince.IsZero() {
			p.leaveSince = now
		}
		return leaveScope, next
	case !p.doubtedAt.IsZero():
		return doubtScope, next
	case f.hasAlways:
		p.alwaysAt = now
		return alwaysScope, next
	case now.Sub(p.alwaysAt) < lingerAfterAlways:
		return alwaysScope, next
	}
	return noScope, next
}

// lineAction is a decision about the two lines.
type lineAction uint8

const (
	keepLines   lineAction = iota
	closeSecond            // the merges are past a limit of memory, or the client should move to another server
	closeMain              // the merges are past a limit of memory, and the client was about to close it anyway
	leaveMain              // unsubscribe there, and close it when all its messages have arrived
)

// decide returns the action for the lines, after they were compared.
func (p *linePolicy) decide(f lineFacts, c comparison, now time.Time) lineAction {
	switch {
	case c.isFull && (f.isStale || !p.leaveSince.IsZero()):
		return closeMain
	case c.isFull:
		return closeSecond
	case f.isStale:
	case p.leaveSince.IsZero():
		if c.mayLeave && !c.mustStay {
			p.behindSince = c.behindSince
		}
	case !p.isCutOff && f.hasPeer && (c.secondLacks || c.mustStay && !f.inLameDuck): // the present server is still the better one
		return closeSecond
	case c.unconfirmed > 0:
	case c.hadMessages && !c.hasMatched && f.hasPeer && !p.isCutOff: // the next message shows whether the server has them
	case c.firstJoining.IsZero():
		return leaveMain
	case p.isCutOff && f.answers.Sent.Sub(c.lastSubscribed) >= merge.Overlap: // it would never get in step
		return leaveMain
	}
	if !f.isStale && !p.leaveSince.IsZero() && now.Sub(p.leaveSince) >= maxJoin {
		return leaveMain
	}
	return keepLines
}

// inDoubt reports whether a second line that is in step should deliver.
func (f lineFacts) inDoubt(now time.Time) bool {
	return f.hasSecond && (f.isStale || moment.IsDue(f.At(liveness.DoubtWithSecond), now))
}

// comparison sums up the standings of all subscriptions.
type comparison struct {
	subscribed  int // subscriptions that the second server has confirmed
	unconfirmed int // those in the scope that it has neither confirmed nor refused yet
	missing     int // those that would miss messages until the client has reconnected
	incomplete  int // those on the second line that may lack messages from before its start

	firstJoining   time.Time // the earliest confirmation of a subscription that is not in step, or zero
	lastSubscribed time.Time // the latest confirmation
	oldestHeld     time.Time // when the oldest held message arrived, or zero
	behindSince    time.Time // the same, only for subscriptions whose main line is behind

	mayLeave, mustStay, secondLacks, hasMatched bool // as in the merge.Standing of any subscription
	hadMessages                                 bool // a merged subscription has ever got one

	isQuiet bool // no subscription waits for a copy or a PONG
	isFull  bool // the merges are past a limit of memory
	hasLeft bool // the main line has ended with the PONG after its UNSUBs
}

// add adds a subscription that the second server has confirmed.
func (c *comparison) add(s merge.Standing) {
	c.subscribed++
	if s.SubscribedAt.After(c.lastSubscribed) {
		c.lastSubscribed = s.SubscribedAt
	}
	if !s.InStep {
		c.incomplete++
		c.firstJoining = moment.First(c.firstJoining, s.SubscribedAt)
	}
	if s.SecondLacks {
		c.missing++
	}
	c.mayLeave, c.mustStay, c.secondLacks = c.mayLeave || s.MayLeave, c.mustStay || s.MustStay, c.secondLacks || s.SecondLacks
	c.hasMatched = c.hasMatched || s.HasMatched
	c.oldestHeld = moment.First(c.oldestHeld, s.OldestHeld)
	if s.MainBehind {
		c.behindSince = moment.First(c.behindSince, s.OldestHeld)
	}
}

// isComplete reports whether the second line has everything that the main line has not delivered.
func (c comparison) isComplete() bool {
	return (c.subscribed > 0 || c.hasLeft) && c.missing+c.incomplete == 0
}

// needsPong reports whether only a PONG of the main line can decide the comparison.
func (c comparison) needsPong(now time.Time) bool {
	oldest := moment.First(c.firstJoining, c.oldestHeld)
	return !oldest.IsZero() && now.Sub(oldest) >= merge.Overlap
}

// narrow shortens an outage by the time that the second line has covered. gap has the messages that it could not deliver.
func (c comparison) narrow(o liveness.Outage, gap merge.Gap) liveness.Outage {
	// The server itself may have lacked messages. Then all subscriptions did that were not on the second line yet.
	lackedSince := c.behindSince
	if c.incomplete > 0 {
		lackedSince = c.oldestHeld
	}
	hasLacked := !lackedSince.IsZero() && lackedSince.Before(o.From)
	if hasLacked {
		o.From = lackedSince.Add(-merge.Overlap)
	}
	// A covered move keeps its empty window, although a count of equal messages can be off by the lag between the lines.
	if c.hasLeft && !hasLacked && gap.Discarded == 0 {
		gap = merge.Gap{}
	}
	o.From = moment.First(o.From, gap.From)
	switch {
	case c.subscribed == 0 && !c.hasLeft, c.missing > 0, !gap.To.IsZero():
	case c.incomplete > 0 && c.hasLeft: // the lines had the time to get in step, so the second one may lack messages
		o.From = moment.First(o.From, c.lastSubscribed)
	case c.incomplete > 0 || hasLacked && c.lastSubscribed.After(lackedSince):
		o.To, o.HasPeers = c.lastSubscribed, true // the second line relies on routes
	default:
		o.IsCovered = true
	}
	return o
}
