package client

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/moment"
	"vigil/internal/wire"
)

// secondLine is the connection that will replace the one in use, the main line. It may have subscriptions before that.
// Package merge then makes one flow of messages out of both lines. The supervisor owns secondLine.
type secondLine struct {
	client  *Client
	conn    *conn // nil without a second line
	since   time.Time
	stop    chan struct{} // closed to end the watcher
	watcher sync.WaitGroup

	merged []*subscription // the subscriptions that have a merge
	subs   []*subscription // reused by compare

	ownUnconfirmedAt time.Time // when prepareGroups last saw that the main line might have own messages
}

// subAtSecond is the state of a subscription at the second server. It is changed with Client.mu held, and
// with delivery.mu unless the supervisor changes it.
type subAtSecond struct {
	isSent      bool
	confirmedAt time.Time                   // when the PONG after the SUB arrived, or zero
	refused     *connection.PermissionError // the server does not have the subscription
}

// isSubscribed reports whether the second server has the subscription, or will have it.
func (s subAtSecond) isSubscribed() bool { return s.isSent && s.refused == nil }

// refusal returns refused as an error that is nil without a refusal.
func (s subAtSecond) refusal() error {
	if s.refused == nil {
		return nil
	}
	return s.refused
}

// adopt makes c the second line. It has no subscriptions yet.
func (l *secondLine) adopt(c *conn) {
	l.conn, l.since, l.stop = c, time.Now(), make(chan struct{})
	l.client.setSecond(c)
	beat := l.client.cfg.Heartbeat
	w := &liveness.Watcher{Conn: secondWatch{c}, Transport: c.nc, Activity: c.Activity, Heartbeat: beat, Bound: beat.Bound()}
	// Owned by the secondLine. Ends at the latest with release, which waits for it.
	l.watcher.Go(func() {
		if loss := w.Run(l.stop); loss != nil {
			c.close(loss)
		}
	})
}

func (cl *Client) setSecond(c *conn) {
	cl.delivery.mu.Lock()
	defer cl.delivery.mu.Unlock()
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.second, cl.delivery.second = c, c
}

// secondWatch is the second line as its watcher sees it. It sends PINGs, but has no events.
type secondWatch struct{ *conn }

func (w secondWatch) Detector() heartbeat.Detector {
	return w.client.cfg.Heartbeat.Detector(w.LastHeard())
}

func (w secondWatch) Apply(d liveness.Decision, _ time.Time) {
	if d.Ping {
		w.ping()
	}
}

// release ends the watcher, and returns the connection, or nil.
func (l *secondLine) release() *conn {
	c := l.conn
	if c != nil {
		c.isPaced.Store(false)
		close(l.stop)
		l.watcher.Wait()
		l.conn = nil
	}
	return c
}

// drop closes the second line, discards its held messages, and returns it. Without one, it returns nil.
func (l *secondLine) drop() *conn {
	c, cl := l.release(), l.client
	if c == nil {
		return nil
	}
	c.dismiss()
	b := batch{client: cl}
	b.open()
	defer b.close()
	for _, s := range l.merged {
		s.merge.DropSecond()
	}
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.delivery.second = nil
	cl.endSecond()
	cl.plan.recordLoss(c.server.address, c.loss)
	cl.takeBackReplies(c)
	if replies := c.tracker.unconfirmed(); replies.Messages > 0 {
		cl.unconfirmedTotal, cl.interruptedBy = cl.unconfirmedTotal.Plus(replies), c.loss
	}
	return c
}

// endSecond is called when the second line is closed, or has become the next connection. mu is held.
func (cl *Client) endSecond() {
	cl.second, cl.lastStatus.SecondLine = nil, ""
	cl.broadcast() // for awaitReplies
	for _, s := range cl.subs.bySID {
		s.second = subAtSecond{}
	}
}

// promote delivers the held messages, after the main line has ended. It returns the second line, which delivers from now
// on, or nil. The caller must pass it to Client.subscribe. gap has the messages that the merges could not deliver.
func (l *secondLine) promote() (next *conn, gap merge.Gap) {
	b := batch{client: l.client}
	b.open()
	defer b.close()
	for _, s := range l.merged {
		s.merge.Promote(b.deliverTo(s), b.now())
		gap.Add(s.merge.TakeGap(s.subject))
	}
	l.client.mu.Lock()
	l.client.delivery.second = nil
	l.client.mu.Unlock()
	return l.release(), gap
}

// forgetMerges removes all merges, before a new connection gets all subscriptions at once. It owes no copies.
func (l *secondLine) forgetMerges() {
	cl := l.client
	cl.delivery.mu.Lock()
	defer cl.delivery.mu.Unlock()
	cl.mu.Lock()
	defer cl.mu.Unlock()
	for _, s := range l.merged {
		s.merge = nil
	}
	l.merged, cl.own = nil, ownMessages{}
}

// compare gives the second line the subscriptions of a scope, and compares it with main. If inDoubt is true, the second
// line then delivers for the subscriptions with Always that are in step. lastSID is that of the newest subscription that the results include.
func (l *secondLine) compare(main *conn, in scope, inDoubt bool) (c comparison, p merge.Facts, lastSID int64) {
	cl := l.client
	b := batch{client: cl}
	b.open()
	defer b.close()

	cl.delivery.isFull.Store(false)
	cl.delivery.hasAnswer.Store(false)
	cl.mu.Lock()
	for _, s := range l.merged {
		cl.protection.Gap.Add(s.merge.TakeGap(s.subject))
	}
	cl.applyRefusals()
	l.applyScope(main, in)
	mainAnswers, secondAnswers := main.tracker.answered, liveness.Answers{}
	if main.leaving != nil { // a later PONG must not make the main line lack the messages after its UNSUBs
		mainAnswers.Sent = moment.First(mainAnswers.Sent, main.leftAt)
	}
	if l.conn != nil {
		secondAnswers = l.conn.tracker.answered
		l.conn.isPaced.Store(in != leaveScope && !inDoubt)
	}
	lastSID = cl.subs.lastSID
	cl.mu.Unlock()

	mainOwes, secondOwes, needsPong := 0, 0, false
	for _, s := range l.merged {
		standing := s.merge.Compare(mainAnswers, secondAnswers)
		mainOwes, secondOwes = mainOwes+standing.MainOwes, secondOwes+standing.SecondOwes
		needsPong = needsPong || standing.NeedsSecondPong
	}
	if needsPong && !inDoubt {
		l.askSecond()
	}
	mayOpen := false
	for _, s := range l.subs {
		standing := s.standing(mainAnswers)
		switch {
		case !s.second.confirmedAt.IsZero():
			c.add(standing)
		case s.lines != OnLeave || s.queue != "": // the client requests the messages of the others again
			c.missing++
		}
		if in.includes(s.lines) && s.second.confirmedAt.IsZero() && s.second.refused == nil {
			c.unconfirmed++
		}
		c.mustStay = c.mustStay || s.second.refused != nil
		c.hadMessages = c.hadMessages || s.merge != nil && s.delivered.Load() > 0
		if s.lines == Always {
			p.Add(s.subject, standing, s.second.refusal(), false)
			mayOpen = mayOpen || standing.IsComplete()
		}
	}
	clear(l.subs)
	c.isQuiet = mainOwes+secondOwes+c.unconfirmed+c.incomplete == 0 && c.oldestHeld.IsZero()
	c.isFull = cl.delivery.memory.IsFull() || max(mainOwes, secondOwes) > merge.MaxCounts

	cl.setReplyLine(l.conn, inDoubt && mayOpen) // before a handler can get a request
	for _, s := range l.merged {
		// The other subscriptions are on the second line because the main server was late. Its routes may still have older
		// messages, which no PONG shows.
		s.merge.SetDoubt(inDoubt && s.lines == Always, b.deliverTo(s))
	}
	return c, p, lastSID
}

// askSecond sends a PING on the second line, unless one is unanswered or recent.
func (l *secondLine) askSecond() {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	if c := l.conn; len(c.tracker.waiting) == 0 && time.Since(c.tracker.pingedAt) >= merge.Overlap/2 {
		c.requestPing()
	}
}

// standing returns the result of the last comparison for s. delivery.mu is held.
func (s *subscription) standing(main liveness.Answers) merge.Standing {
	if s.merge != nil {
		return s.merge.Standing()
	}
	// A member of a queue group gets no copies. It is in step when all servers know it.
	at := s.second.confirmedAt
	return merge.Standing{SubscribedAt: at, InStep: !at.IsZero() && main.Sent.Sub(at) >= merge.Overlap}
}

// applyScope creates and removes merges, and sends the SUBs and UNSUBs that a scope needs. It sets l.subs to the
// subscriptions that the comparison includes. delivery.mu and Client.mu are held.
func (l *secondLine) applyScope(main *conn, in scope) {
	cl, before, now := l.client, len(l.merged), time.Now()
	var unsent []*subscription
	l.subs = l.subs[:0]
	mayJoinGroups := l.prepareGroups(main, in, now)
	for _, s := range cl.subs.bySID {
		if s.unsubSent && !s.second.isSubscribed() {
			continue
		}
		l.subs = append(l.subs, s)
		isWanted := in.includes(s.lines) && s.second.refused == nil && (s.queue == "" || mayJoinGroups)
		switch {
		case isWanted && s.queue == "" && s.subject != cl.echo.subject: // a probe concerns only its own line
			if s.merge == nil {
				s.merge, s.countsDiffer = merge.New[heldMessage](&cl.delivery.memory), true
				l.merged = append(l.merged, s)
			}
			s.merge.Expect()
		case s.merge != nil:
			s.merge.DropSecond()
		}
		// A second line that began before the main one would hold older messages, and a doubt would deliver them late.
		isOnMain := s.lines != Always || !main.tracker.answered.Sent.Before(s.sentAt)
		isDue := in == leaveScope || isOnMain && now.Sub(s.sentAt) >= merge.Overlap
		switch {
		case isWanted && isDue && !s.second.isSent && l.conn != nil:
			unsent = append(unsent, s)
		case !isWanted && s.second.isSubscribed():
			s.second = subAtSecond{}
			l.conn.enqueue(func(dst []byte) []byte { return wire.AppendUnsub(dst, s.sid, 0) })
		}
	}
	withNew := len(l.merged)
	l.merged = slices.DeleteFunc(l.merged, func(s *subscription) bool {
		isUseless := cl.subs.bySID[s.sid] != s || s.merge.IsIdle()
		if isUseless {
			s.merge.DropSecond()
			s.merge = nil
		}
		return isUseless
	})
	if cl.cfg.NoEcho && (withNew != before || withNew != len(l.merged)) {
		cl.own.setSubs(l.merged)
	}
	if len(unsent) > 0 {
		l.sendSubs(unsent)
	}
}

// prepareGroups reports whether the second line may join queue groups. With NoEcho, the client first stops publishing
// on the main line. Otherwise its member on the second line could get its own messages, which no other member gets then.
// A confirmed message may still be on a route between the servers, so the client also waits for merge.Overlap.
// Client.mu is held.
func (l *secondLine) prepareGroups(main *conn, in scope, now time.Time) bool {
	cl := l.client
	mustPause := cl.cfg.NoEcho && in == leaveScope && l.conn != nil && cl.subs.inGroups > 0
	if !main.isPaused || main.tracker.unconfirmed().Messages > 0 {
		l.ownUnconfirmedAt = now
	}
	if main.isPaused != mustPause {
		main.isPaused = mustPause
		main.requestPing()
	}
	return !mustPause || now.Sub(l.ownUnconfirmedAt) >= merge.Overlap
}

// sendSubs subscribes at the second server. delivery.mu and Client.mu are held.
func (l *secondLine) sendSubs(subs []*subscription) {
	cl, c := l.client, l.conn
	for _, s := range subs {
		s.second.isSent = true
		if limit := cl.lineLimits[c.info.ServerID]; limit > 0 && s.length() >= limit {
			s.second.refused = subLineError(s.subject, s.queue)
		}
	}
	if c.noSubs.Load() {
		cl.counters.secondLines++
		cl.lastStatus.SecondLine = c.server.String()
	}
	c.enqueue(func(dst []byte) []byte { return cl.appendSubs(c, dst, subs) })
	c.requestPing()
	for _, s := range subs {
		s.countsDiffer = true // a member of a queue group has got its maximum, but the client counts on both lines
	}
}

// handleSecondPong is called with the subscriptions that a PONG of the second line confirms, and those that the server
// has refused because of its limit. The result is false if c is not the second line any more.
func (cl *Client) handleSecondPong(c *conn, sids []string, refused []refusedSub) bool {
	now := time.Now()
	cl.delivery.mu.Lock()
	defer cl.delivery.mu.Unlock()
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.second != c {
		return false
	}
	for _, s := range refused {
		s.second.refused = s.err
	}
	for _, sid := range sids {
		if s := cl.subs.bySID[sid]; s != nil && s.second.isSubscribed() {
			s.second.confirmedAt = now
			if s.merge != nil {
				s.merge.Subscribed(now)
			}
		}
	}
	cl.delivery.hasAnswer.Store(true)
	signal(cl.wake)
	return true
}

// subName is the name of a subscription in an -ERR. Some of them leave out the queue group.
type subName struct{ subject, queue string }

// handleSecondRefusal handles an -ERR of the second server about a subscription. It does not concern the program, since
// the main line has the subscription. If the second line becomes the main one, it gets the SUB again. The result is false
// if c is not the second line any more.
func (cl *Client) handleSecondRefusal(c *conn, e *connection.PermissionError) bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	switch {
	case cl.second != c:
		return false
	case isSubLimit(e.Err.Text):
		c.overLimit++
		return true
	case c.refusedSubs == nil:
		c.refusedSubs = make(map[subName]*connection.PermissionError)
	}
	c.refusedSubs[subName{e.Subject, e.Queue}] = e
	cl.delivery.hasAnswer.Store(true)
	signal(cl.wake)
	return true
}

// applyRefusals marks the subscriptions that the second server has refused since the last call. One search serves any
// number of refusals. Only the supervisor calls it, with mu held.
func (cl *Client) applyRefusals() {
	if cl.second == nil || cl.second.refusedSubs == nil {
		return
	}
	refused := cl.second.refusedSubs
	cl.second.refusedSubs = nil
	for _, s := range cl.subs.bySID {
		e := cmp.Or(refused[subName{s.subject, s.queue}], refused[subName{s.subject, ""}])
		if e != nil && s.second.isSent {
			s.second = subAtSecond{isSent: true, refused: e}
		}
	}
}
