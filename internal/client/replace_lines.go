package client

import (
	"cmp"
	"math"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/moment"
)

// lines is the supervisor's state for the two lines, while the old connection is open.
type lines struct {
	policy      linePolicy
	staleWait   *liveness.Replacement // decides when the second line replaces a stale one; nil before both exist
	leaving     leaveTimeout          // zero until the client has unsubscribed on the main line
	wasComplete bool                  // at that time, the second line had all subscriptions in step
	hasAlways   bool                  // as in the last lineFacts
	readyAt     time.Time             // since when the client is ready to leave the main line, or zero

	// The last comparison, and the facts that it was made with.
	compared   comparison
	comparedAt time.Time // zero if it must be repeated at once
	scope      scope
	inDoubt    bool
	lastSID    int64     // of the newest subscription that it includes
	answered   time.Time // when the last answered PING of the main line was sent
}

const (
	// checkInterval is the shortest time between two comparisons, since they take time for each subscription. It is also
	// how often a stale connection is checked while a second line is ready.
	checkInterval = 20 * time.Millisecond
	// steadyInterval is the longest time between two comparisons.
	steadyInterval = merge.Overlap
)

func (l *lines) isLeaving() bool { return !l.leaving.began.IsZero() }

// secondChanged is called when a second line has begun or ended.
func (l *lines) secondChanged() { l.comparedAt, l.readyAt, l.staleWait = time.Time{}, time.Time{}, nil }

// compareAt returns when the next comparison is due.
func (l *lines) compareAt(f lineFacts, in scope, now time.Time) time.Time {
	hasAwaitedPong := f.answers.Sent.After(l.answered) && l.compared.needsPong(now)
	switch {
	case l.comparedAt.IsZero(), in != l.scope, f.inDoubt(now) != l.inDoubt, f.isFull:
		return now
	case f.lastSID != l.lastSID, f.hasSecondAnswer, hasAwaitedPong:
		return l.comparedAt.Add(checkInterval)
	case l.compared.isQuiet && in == alwaysScope:
		return l.comparedAt.Add(liveness.QuietInterval(l.compared.subscribed))
	}
	return l.comparedAt.Add(steadyInterval)
}

// checkLines collects the facts about both lines, and carries out the decisions of linePolicy. It returns when to call it
// again at the latest, or the zero time.
func (r *replacement) checkLines(now time.Time) (next time.Time) {
	l := &r.lines
	r.dropUselessSecond()
	f := r.lineFacts(now)
	in, next := l.policy.scope(f, now)
	l.hasAlways = f.hasAlways
	switch {
	case !f.hasSecond:
		r.needSearch(searchReasonFor(in, f))
	case in == noScope && !f.isStale:
		r.stopSearch()
		r.second.drop()
		l.secondChanged()
	case in < leaveScope && !f.hasPeer:
		in = noScope // it gets the subscriptions when the stale connection is closed
	}
	r.askEarly(f, now)

	if in == noScope && r.second.conn == nil && len(r.second.merged) == 0 {
		// There is nothing to compare, and no need for delivery.mu, which a slow program may hold for long.
		l.compared, l.scope = comparison{}, noScope
		r.client.updateProtection(r.old, merge.Facts{}, anySID)
		return next
	}
	action := keepLines
	if moment.IsDue(l.compareAt(f, in, now), now) {
		r.compare(f, in, now)
		f.isFull, f.hasSecondAnswer, f.lastSID = false, false, l.lastSID
		action = r.checkSecond(l.policy.decide(f, l.compared, now), now)
	}
	if r.second.conn != nil {
		r.carryOut(action, now)
	}
	switch {
	case f.hasSecond && f.isStale:
		next = now.Add(checkInterval)
	case f.hasSecond && !f.inDoubt(now):
		next = moment.First(next, f.At(liveness.DoubtWithSecond))
	}
	return moment.First(next, l.compareAt(f, in, now))
}

// searchReasonFor returns the reason to search for a second line with this scope.
func searchReasonFor(in scope, f lineFacts) searchReason {
	if f.isStale {
		return forLoss
	}
	return [...]searchReason{noScope: noSearch, alwaysScope: forAlways, doubtScope: forDoubt, leaveScope: forLameDuck}[in]
}

// dropUselessSecond drops a second line that has ended, or that cannot replace the old connection any more. After the
// UNSUBs on the main line it stays in any case, because only it has the latest messages.
func (r *replacement) dropUselessSecond() {
	c := r.second.conn
	if c != nil && !r.lines.isLeaving() && (c.isClosed() || c.inLameDuck.Load() || !c.canReplace(r.old)) {
		r.searchAfter(r.second.drop())
		r.lines.secondChanged()
	}
}

// lineFacts returns the facts for linePolicy.
func (r *replacement) lineFacts(now time.Time) lineFacts {
	cl, c := r.client, r.old
	f := lineFacts{
		Doubt: cl.silence.doubt(c.LastHeard()), isStale: r.loss != nil, inLameDuck: c.inLameDuck.Load(),
		hasSecond: r.second.conn != nil, hasSecondAnswer: cl.delivery.hasAnswer.Load(), isFull: cl.delivery.isFull.Load(),
	}
	f.hasPeer = f.hasSecond && r.second.conn.isInClusterWith(c)
	cl.mu.Lock()
	f.hasAlways = c.mayHaveSecond() && cl.subs.withLines[Always] > 0
	f.hasOnDoubt = c.mayHaveSecond() && cl.subs.withLines[OnDoubt] > 0 && cl.cfg.SecondLine
	f.answers, f.MinRTT, f.Asked = c.tracker.answered, c.tracker.answered.MinRTT, c.askedAt(now)
	isOn := f.hasAlways || f.hasOnDoubt
	c.wakeOnPong = (isOn || f.hasSecond) && !f.Asked.IsZero()
	f.lastSID = cl.subs.lastSID
	cl.mu.Unlock()
	cl.silence.isOn.Store(isOn)
	if (isOn || f.hasSecond) && moment.IsDue(f.At(liveness.DoubtWithSecond), now) && (c.Busy.Load() || c.TCP().Unread > 0) {
		f.Heard = now // this program is late, not the server
	}
	return f
}

// mayHaveSecond reports whether another server may have the same messages as that of c. mu is held.
func (c *conn) mayHaveSecond() bool {
	return liveness.MayHaveSecond(c.info.Cluster, c.info.ServerName, len(c.client.plan.entries))
}

// askedAt returns since when a PING is unanswered, or the zero time. A PING that the writer has not taken yet counts only
// if the writer is blocked. mu is held.
func (c *conn) askedAt(now time.Time) time.Time {
	switch {
	case len(c.tracker.waiting) > 0:
		return c.tracker.oldestPingAt()
	case c.control.ping.IsZero() || c.current != nil:
		return c.control.ping
	}
	return now
}

// askEarly sends a PING if the main line is silent for unusually long, or if the comparison needs a PONG.
func (r *replacement) askEarly(f lineFacts, now time.Time) {
	cl := r.client
	var at time.Time
	if f.hasAlways || f.hasOnDoubt {
		at = f.PingAt()
	}
	needsPong := f.Asked.IsZero() && r.lines.compared.needsPong(now) && now.Sub(f.answers.Sent) >= merge.Overlap/4
	switch {
	case needsPong || moment.IsDue(at, now):
		r.old.ping()
		signal(cl.wake) // the next check begins the wait for the PONG
	case !at.IsZero():
		cl.silence.timer.Reset(at.Sub(now))
	}
}

// compare compares the lines, and reports a change of the protection.
func (r *replacement) compare(f lineFacts, in scope, now time.Time) {
	l := &r.lines
	l.comparedAt, l.scope, l.inDoubt, l.answered = now, in, f.inDoubt(now), f.answers.Sent
	var protection merge.Facts
	l.compared, protection, l.lastSID = r.second.compare(r.old, in, l.inDoubt)
	if r.search != nil {
		protection.SearchErr = r.search.lastRefusal()
	}
	if !r.old.isClosed() { // it may have ended while a slow program held delivery.mu; EventLost must come first
		r.client.updateProtection(r.old, protection, l.lastSID)
	}
}

// compareAtEnd returns the last comparison, after the old connection has ended.
func (r *replacement) compareAtEnd() comparison {
	l := &r.lines
	if r.second.conn == nil {
		return comparison{}
	}
	c, _, _ := r.second.compare(r.old, l.scope, l.inDoubt)
	if !l.policy.behindSince.IsZero() {
		c.behindSince = l.policy.behindSince
	}
	c.hasLeft = r.old.hasLeft(r.old.loss)
	switch {
	case c.hasLeft && l.wasComplete:
		c.missing, c.incomplete = 0, 0 // later subscriptions were never in effect on the main line
	case !c.hasLeft && r.client.hasGroups(): // the old server may have had messages for them
		c.missing++
	}
	return c
}

// checkSecond delays leaveMain until the second server has answered a new PING. It may have failed since its last PONG,
// and the main line still works. Other actions are returned unchanged.
func (r *replacement) checkSecond(action lineAction, now time.Time) lineAction {
	l, c := &r.lines, r.second.conn
	if action != leaveMain || c == nil {
		l.readyAt = time.Time{}
		return action
	}
	r.client.mu.Lock()
	defer r.client.mu.Unlock()
	if l.readyAt.IsZero() {
		l.readyAt, c.wakeOnPong = now, true
		c.requestPing()
	}
	if c.tracker.answered.Sent.Before(l.readyAt) {
		return keepLines
	}
	return leaveMain
}

// carryOut closes or leaves a line if it is time. There is a second line.
func (r *replacement) carryOut(action lineAction, now time.Time) {
	cl, l, c := r.client, &r.lines, r.old
	switch {
	case action == closeMain:
		c.abandon(cmp.Or(r.loss, &connection.Loss{Cause: connection.CauseNotDelivering, Err: errTooManyHeld}))
	case l.isLeaving():
		timeout := cmp.Or(cl.cfg.AttemptTimeout, DefaultAttemptTimeout)
		if loss := l.leaving.check(cl.exchangeCount(c), c.Busy.Load(), timeout, now); loss != nil {
			c.close(loss)
		}
	case action == closeSecond:
		r.searchAfter(r.second.drop())
		l.secondChanged()
	case action == leaveMain:
		loss := &connection.Loss{Cause: connection.CauseLameDuck}
		switch {
		case l.policy.isCutOff:
			loss = &connection.Loss{Cause: connection.CauseNotDelivering, Err: errCutOff}
		case !l.policy.behindSince.IsZero():
			loss = &connection.Loss{Cause: connection.CauseNotDelivering, Err: connection.ErrMainBehind}
		}
		if now.Sub(l.policy.leaveSince) >= maxJoin {
			l.lastSID = anySID // new subscriptions must not keep the client here
		}
		hasUnsubscribed := cl.leave(c, loss, l.lastSID)
		if hasUnsubscribed {
			l.leaving = leaveTimeout{began: now, checkedAt: now, exchanged: cl.exchangeCount(c)}
			l.wasComplete = l.compared.missing+l.compared.incomplete == 0
		}
	case r.loss != nil && r.isStaleWaitOver(now):
		c.abandon(r.loss)
	}
}

// isStaleWaitOver reports whether the second line should replace the stale main line now.
func (r *replacement) isStaleWaitOver(now time.Time) bool {
	l, next := &r.lines, r.second.conn
	if l.staleWait == nil {
		r.client.mu.Lock()
		pausedWait := r.old.tracker.path.PausedWait(r.client.cfg.PausedWait)
		r.client.mu.Unlock()
		l.staleWait = &liveness.Replacement{
			Old: r.old.serverID, New: next.serverID, Cause: r.loss.Cause, SilentSince: r.loss.Evidence.LastHeard,
			Answered: moment.Max(next.confirmedAt, r.loss.At), MaxPause: pausedWait,
		}
	}
	tcp := r.old.TCP()
	hasData := tcp.Unread > 0 || r.old.LastHeard().After(r.loss.Evidence.LastHeard)
	if hasData && r.loss.Cause != connection.CauseUnheard { // the watcher is about to report it
		return false
	}
	return l.compared.isComplete() || r.ctx.Err() != nil || l.staleWait.Due(now, tcp)
}

// anySID is higher than all sids.
const anySID = math.MaxInt64

// updateProtection updates Status.Protection, and emits its events. It does nothing if there is a subscription with
// Always after lastSID, which f does not include.
func (cl *Client) updateProtection(main *conn, f merge.Facts, lastSID int64) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.subs.lastAlways > lastSID || cl.closing {
		return
	}
	f.Subs, f.Own = cl.subs.withLines[Always], main.server.String()
	if cl.delivery.second != nil {
		f.Extra, f.IsJoining = cl.lastStatus.SecondLine, cl.lastStatus.SecondLine != ""
	}
	if !main.mayHaveSecond() {
		f.RuleOut(connection.ErrNoCluster)
	}
	e, hasEvent := cl.protection.Update(f, time.Now())
	if hasEvent {
		cl.events.Emit(e)
	}
}

// hasGroups reports whether a subscription is a member of a queue group.
func (cl *Client) hasGroups() bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.subs.inGroups > 0
}
