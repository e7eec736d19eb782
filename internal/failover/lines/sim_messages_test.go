package lines_test

import (
	"slices"
	"time"

	"vigil/connection"
	"vigil/internal/failover/merge"
)

// This file has the rules about messages. The quotations state the guarantees of docs/cluster.md and docs/dev/FAILOVER.md.

func (w *world) recordArrival(a arrival, side merge.Side) {
	a.conn.hasMessages = true
	if s := a.sub.merged; s == nil || side == s.Main() {
		a.onMain = a
	} else if at := s.At(side).ConfirmedAt; a.onSecond.conn == nil && !at.IsZero() && a.readAt.Sub(at) >= sec/2 {
		a.onSecond = a // "Held messages from its first half second can be discarded without a report"
	}
}

// isKnown reports whether the host must have noticed a message. "A difference of less than 250 ms looks like lag."
func (m *message) isKnown() bool {
	c := m.onSecond.conn
	return m.onMain.conn != nil || c != nil && (c.comparedUntil.IsZero() || c.comparedUntil.Sub(m.onSecond.readAt) > merge.Overlap)
}

// deliver is the program's handler.
func (w *world) deliver(a arrival) {
	m, newest := a.message, &a.sub.newest[a.origin.index]
	m.deliveries++
	w.delivered++
	w.newestDelivered = max(w.newestDelivered, m.at)
	switch {
	case m.sub.isEqual:
	case m.sender != nil:
		if !isLateEcho(a) {
			w.violate("echo", "%v has come back", m)
		}
	case m.deliveries > 1:
		if !w.mayRepeat(a, m.first.conn) {
			w.violate("twice", "%v has arrived from %s and %s", m, m.first.conn.info.ID, a.conn.info.ID)
		}
	case *newest == nil || (*newest).at < m.at:
		m.first, *newest = a, m
	default:
		m.first = a
		if !w.mayBeLate(a, *newest) {
			w.violate("order", "%v has arrived after %v", m, *newest)
		}
	}
}

// mayRepeat: "A message can arrive twice if it has waited in a route: first from the old server, and then from the new one."
func (w *world) mayRepeat(a arrival, old *conn) bool {
	return !w.isGuaranteed(a.message) && (!old.isOpen() && a.at+a.inRoute > old.closedAt || isBacklogAtPromotion(a, old)) ||
		w.isHiddenBacklog(a, old)
}

// mayBeLate: "If the main line skips a message and fails within that time, the message can arrive after a newer one."
func (w *world) mayBeLate(a arrival, newer *message) bool {
	looksLikeLag := newer.first.readAt.Sub(a.readAt) < merge.Overlap && a.onMain.conn == nil
	mayDiffer := w.during(a.message, (*incident).harmsRoutes) && !w.isGuaranteed(a.message)
	// "One failure at a time": the second line has delivered during a doubt, and has lacked this message. Or it is "a change
	// with proof, if two routes were down, and one is back".
	old := newer.first.conn
	hasChanged := !old.isOpen() && old.loss.Cause == connection.CauseNotDelivering
	haveBothFailed := (a.conn == a.onMain.conn || hasChanged) && w.during(a.message, func(i *incident) bool { return !i.isAlone })
	return a.sub.IsGroup || w.mayRepeat(a, old) || mayDiffer && (looksLikeLag || haveBothFailed || w.isRouteJustBack(a.message))
}

// during reports whether a message was in flight during an incident for which f is true.
func (w *world) during(m *message, f func(*incident) bool) bool {
	return w.hasIncident(func(i *incident) bool {
		return m.at >= i.since-w.script.route-w.script.link && m.at <= i.until && f(i)
	})
}

// isGuaranteed: "If one server fails, or the network between it and the client, each message that reaches the other server
// is delivered once. Each publisher's messages stay in order."
func (w *world) isGuaranteed(m *message) bool {
	return m.sub.Lines == merge.Always && !w.wasFull && w.during(m, func(i *incident) bool {
		return i.isAlone && i.wasProtected && m.sub.from < i.at && !i.is(dropRoute, stallRoute)
	})
}

func (w *world) checkMissed(s *subscription) {
	for _, m := range s.messages {
		switch {
		case m.deliveries > 0, !w.isExpected(m):
		case w.isGuaranteed(m) && !w.mayLackRoute(m) && !w.isSkippedAfterPause(m):
			w.violate("protected", "%v is missed", m)
		case !w.mayMiss(m):
			w.violate("silent", "%v is missed outside all windows; the host knows of it: %t", m, m.isKnown())
		}
	}
}

// checkCount: "Equal messages can only be counted. The count can be off by their rate times the lag between the lines".
func (w *world) checkCount(s *subscription) {
	got, least := 0, 0
	for _, m := range s.messages {
		got += m.deliveries
		if w.isExpected(m) && !w.mayMiss(m) {
			least++
		}
	}
	slack := 2 * len(w.publishers) * len(w.incidents)
	hasLag := w.hasIncident(func(i *incident) bool { return !i.isAlone || i.is(stallRoute) })
	if got < least-slack || got > len(s.messages)+slack && !hasLag {
		w.violate("count", "%d equal messages have arrived, want %d to %d", got, least, len(s.messages))
	}
}

// isCountUncertain: "a failover while they flow has a deaf window".
func (w *world) isCountUncertain() bool {
	old := w.lost
	if old.isOpen() || old.info.InLameDuck || !w.script.hasAlways() {
		return false
	}
	return slices.ContainsFunc(w.subs, func(s *subscription) bool { return s.isEqual && s.readSince(old, old.heard.Add(-sec/2)) >= 3 })
}

// isSpareSilent reports whether the first messages since the start of the spare line have arrived only on the own line.
func (w *world) isSpareSilent() bool {
	busy, h := w.subs[0], w.host
	since := busy.merged.At(merge.Spare).ConfirmedAt
	// Without messages, the lines are in step after Overlap. The event can come later, and a flow can begin meanwhile.
	wasFlowing := busy.readSince(h.own, since) > busy.readSince(h.own, since.Add(merge.Overlap))
	return !h.spare.hasMessages && w.now().Sub(since) < sec/2 && wasFlowing
}

// readSince counts the messages of a main line.
func (s *subscription) readSince(c *conn, t time.Time) (n int) {
	for _, m := range s.messages {
		if m.onMain.conn == c && m.onMain.readAt.After(t) {
			n++
		}
	}
	return n
}

// isExpected reports whether a message is from the life of its subscription. A fault can delay the SUB, or keep messages
// back until the program has unsubscribed.
func (w *world) isExpected(m *message) bool {
	s := m.sub
	isNear := func(t time.Duration) bool {
		return (m.at-t).Abs() < merge.Overlap || w.during(m, func(i *incident) bool { return i.at-merge.Overlap < t && t < i.until })
	}
	return !isNear(s.from) && (s.to == 0 || m.at < s.to && !isNear(s.to))
}

func (w *world) mayMiss(m *message) bool {
	at := epoch.Add(m.at)
	for _, r := range w.reports {
		// "It begins when messages reached the old server, so on slow routes, add their delay"
		if r.covers(at, at.Add(w.script.route)) || r.isDatedByArrival(m) {
			return true
		}
		if m.sub.IsGroup && r.QueueGroupsAtRisk && w.during(m, func(i *incident) bool { return i.hits(r.left) }) {
			return true
		}
		// As the package comment says, a server drops a message for a member of a queue group that has just left.
		if m.sub.IsGroup && !m.isKnown() && r.left != nil && at.Sub(r.At).Abs() < 2*w.script.route+3*w.script.link {
			return true
		}
	}
	if w.script.has(singleServer) {
		return false
	}
	return !m.isKnown() && (w.mayLackRoute(m) || w.isHiddenByOtherFault(m))
}

// mayLackRoute: "A route can be down. An ordinary subscription cannot see that." But if the fault has hit the host's own
// server, there must be a window, or PublishersAtRisk for the publishers there.
func (w *world) mayLackRoute(m *message) bool {
	return w.during(m, func(i *incident) bool {
		switch {
		case !i.harmsRoutes():
			return false
		case i.is(dropRoute, stallRoute):
			wasSeen := i.isAlone && i.wasProtected && !i.own.isOpen() && i.own.loss.Cause == connection.CauseNotDelivering && i.own.closedAt < i.until
			return i.hits(m.origin) && !(wasSeen && m.at > i.at+sec && m.at < i.own.closedAt-sec)
		case w.hasReportSince(i, func(r report) bool { return i.hits(r.next) && r.left != r.next }): // another fault has sent the host there
			return true
		case !i.hits(i.own.server), !i.own.isOpen() && i.own.loss.Cause == connection.CauseLameDuck:
			return i.hits(m.origin)
		}
		return i.hits(m.origin) && w.hasReportSince(i, func(r report) bool { return r.left == m.origin && r.PublishersAtRisk })
	})
}

func (w *world) hasReportSince(i *incident, f func(report) bool) bool {
	return slices.ContainsFunc(w.reports, func(r report) bool { return r.At.Sub(epoch) >= i.at && f(r) })
}

func (r report) covers(from, to time.Time) bool {
	return r.DeafTo.After(r.DeafFrom) && !to.Before(r.DeafFrom) && !from.After(r.DeafTo)
}
