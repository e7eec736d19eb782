package client

import (
	"cmp"
	"math"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
)

// lines is the supervisor's state for the two lines, while the old connection is open.
type lines struct {
	policy      linePolicy
	staleWait   *liveness.Replacement // decides when the second line replaces a stale one; nil before both exist
	leaving     leaveTimeout          // zero until the client has unsubscribed on the main line
	wasComplete bool                  // at that time, the second line had all subscriptions in step

	// The last comparison. It takes time for each subscription, so it is repeated only when it can have changed.
	compared   comparison
	comparedAt time.Time // zero if it must be repeated at once
	scope      scope
	inDoubt    bool
	lastSID    int64 // of the newest subscription that it includes
}

// How often the lines are compared: while something is undecided, and otherwise.
const (
	checkInterval  = 20 * time.Millisecond
	steadyInterval = merge.Overlap
)

func (l *lines) isLeaving() bool { return !l.leaving.began.IsZero() }

// secondChanged is called when a second line has begun or ended.
func (l *lines) secondChanged() { l.comparedAt, l.staleWait = time.Time{}, nil }

// checkLines collects the facts about both lines, and carries out the decisions of linePolicy. It returns when to call it
// again at the latest, or the zero time.
func (r *replacement) checkLines(now time.Time) (next time.Time) {
	l, c := &r.lines, r.old
	r.dropUselessSecond()
	f, lastSID := r.lineFacts(now)
	in, next := l.policy.scope(f, now)
	switch {
	case r.second.conn == nil:
		r.needSearch(searchReasonFor(in, f))
	case in == noScope && !f.isStale:
		r.stopSearch()
		r.second.drop()
		l.secondChanged()
	case in < leaveScope && !r.second.conn.isInClusterWith(c):
		in = noScope // it gets the subscriptions when the stale connection is closed
	}

	inDoubt := r.second.conn != nil && f.inDoubt(now)
	interval := steadyInterval
	if l.compared.unconfirmed > 0 && r.second.conn != nil || !l.compared.firstJoining.IsZero() || lastSID != l.lastSID || in == leaveScope {
		interval = checkInterval
	}
	isDue := in != l.scope || inDoubt != l.inDoubt || now.Sub(l.comparedAt) >= interval || r.client.takeFull()
	if isDue {
		r.compare(in, inDoubt, now)
	}
	if in != noScope || len(r.second.merged) > 0 {
		next = earliest(next, l.comparedAt.Add(interval))
	}
	if r.second.conn != nil {
		r.carryOut(f, isDue, now)
		next = earliest(next, f.At(merge.DoubtWithSecond))
	}
	isUndecided := inDoubt || in == doubtScope || l.comparedAt == now && l.compared.unconfirmed > 0 && r.second.conn != nil
	if isUndecided || l.comparedAt.IsZero() || !next.IsZero() && !next.After(now) {
		next = now.Add(checkInterval)
	}
	r.askEarly(f, now)
	return next
}

// searchReasonFor returns why a second line with this scope is needed.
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

// lineFacts returns the facts about the main line, and the sid of the newest subscription.
func (r *replacement) lineFacts(now time.Time) (f lineFacts, lastSID int64) {
	cl, c := r.client, r.old
	f = lineFacts{Doubt: cl.silence.doubt(c.LastHeard()), isStale: r.loss != nil, inLameDuck: c.inLameDuck.Load(), hasSecond: r.second.conn != nil}
	cl.mu.Lock()
	f.hasAlways = c.info.Cluster != "" && cl.subs.withLines[Always] > 0
	f.hasOnDoubt = c.info.Cluster != "" && cl.subs.withLines[OnDoubt] > 0 && cl.cfg.SecondLine
	f.answers, f.MinRTT, f.Asked = c.tracker.answered, c.tracker.answered.MinRTT, c.askedAt(now)
	isOn := f.hasAlways || f.hasOnDoubt
	c.wakeOnPong = isOn && !f.Asked.IsZero()
	lastSID = cl.subs.lastSID
	cl.mu.Unlock()
	cl.silence.isOn.Store(isOn)
	if isOn && isDue(f.At(merge.DoubtWithSecond), now) && (c.Busy.Load() || c.TCP().Unread > 0) {
		f.Heard = now // this program is late, not the server
	}
	return f, lastSID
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
	case needsPong || isDue(at, now):
		r.old.ping()
		signal(cl.wake) // the next check begins the wait for the PONG
	case !at.IsZero():
		cl.silence.timer.Reset(at.Sub(now))
	}
}

// compare compares the lines, and reports a change of the protection.
func (r *replacement) compare(in scope, inDoubt bool, now time.Time) {
	cl, l := r.client, &r.lines
	var protection protectionFacts
	if in != noScope || l.scope != noScope || len(r.second.merged) > 0 {
		l.compared, protection, l.lastSID = r.second.compare(r.old, in, inDoubt)
	} else { // without delivery.mu, which a slow program may hold for long
		l.compared, l.lastSID = comparison{}, anySID
	}
	l.comparedAt, l.scope, l.inDoubt = now, in, inDoubt
	cl.updateProtection(r.old, protection, l.lastSID)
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

// carryOut closes or leaves a line if it is time. isCompared is true if the lines were compared just now.
func (r *replacement) carryOut(f lineFacts, isCompared bool, now time.Time) {
	cl, l, c := r.client, &r.lines, r.old
	action := keepLines
	if isCompared {
		action = l.policy.decide(f, l.compared, now)
	}
	switch {
	case action == closeMain:
		c.close(cmp.Or(r.loss, &connection.Loss{Cause: connection.CauseNotDelivering, Err: errTooManyHeld}))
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
		if !l.policy.behindSince.IsZero() {
			loss = &connection.Loss{Cause: connection.CauseNotDelivering, Err: connection.ErrMainBehind}
		}
		if now.Sub(l.policy.leaveSince) >= maxJoin {
			l.lastSID = anySID // new subscriptions must not keep the client here
		}
		if cl.leave(c, loss, l.lastSID) {
			l.leaving = leaveTimeout{began: now, checkedAt: now, exchanged: cl.exchangeCount(c)}
			l.wasComplete = l.compared.missing+l.compared.incomplete == 0
		}
	case f.isStale && r.isStaleWaitOver(now):
		c.close(r.loss)
	}
}

// isStaleWaitOver reports whether the second line should replace the stale main line now.
func (r *replacement) isStaleWaitOver(now time.Time) bool {
	l, next := &r.lines, r.second.conn
	if l.staleWait == nil {
		l.staleWait = &liveness.Replacement{
			Old: r.old.serverID, New: next.serverID, Cause: r.loss.Cause, SilentSince: r.loss.Evidence.LastHeard,
			Answered: latest(next.confirmedAt, r.loss.At), MaxPause: r.client.cfg.PausedWait,
		}
	}
	return l.compared.isComplete() || r.ctx.Err() != nil || l.staleWait.Due(now, r.old.TCP())
}

// anySID is higher than all sids.
const anySID = math.MaxInt64

// updateProtection updates Status.Protection, and emits its events. It does nothing if there is a subscription with
// Always after lastSID, which f does not include.
func (cl *Client) updateProtection(main *conn, f protectionFacts, lastSID int64) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.subs.lastAlways > lastSID || cl.closing {
		return
	}
	f.subs, f.main = cl.subs.withLines[Always], main.server.String()
	if cl.delivery.second != nil {
		f.second = cl.lastStatus.SecondLine
	}
	if main.info.Cluster == "" {
		f.err = connection.ErrNoCluster
	}
	if e, ok := cl.protection.update(f, time.Now()); ok {
		cl.events.Emit(e)
	}
}

// takeFull reports whether the held messages have passed their limit since the last call.
func (cl *Client) takeFull() bool { return cl.delivery.hasFilled.Swap(false) }

// hasGroups reports whether a subscription is a member of a queue group.
func (cl *Client) hasGroups() bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.subs.inGroups > 0
}
