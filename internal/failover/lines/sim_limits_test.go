package lines_test

import (
	"slices"

	"vigil/internal/failover/merge"
)

// This file has the limits of the product that the simulation has found. Each one weakens a rule. Remove it to get a
// script that shows the limit.

// isDatedByArrival: a merge dates a discarded message by its arrival. If the second line was late, so is the window.
func (r report) isDatedByArrival(m *message) bool {
	return r.covers(m.onSecond.readAt, m.onSecond.readAt)
}

// isLateEcho: with NoEcho, the host can get its own message if the connection that has sent it has ended.
func isLateEcho(a arrival) bool { return !a.sender.isOpen() }

// isBacklogAtPromotion: "A backlog is recognised only by a later copy. If the main line ends before that, its messages can
// arrive twice."
func isBacklogAtPromotion(a arrival, old *conn) bool {
	hasWaited := a.inRoute > merge.Overlap
	return hasWaited && !old.isOpen() && a.onSecond.conn == nil && (a.readAt.Sub(epoch)-old.closedAt).Abs() < merge.Overlap
}

// isHiddenBacklog: "A backlog is recognised only by a later copy." The message is from an earlier second line, which has become
// the main line. It has then reached the next second line from a stalled route, and no later copy has followed.
// Copies from the first 500 ms of a line are not recorded.
func (w *world) isHiddenBacklog(a arrival, old *conn) bool {
	hasLaterCopy := slices.ContainsFunc(a.sub.messages, func(m *message) bool {
		return m.at > a.at && m.onMain.conn == old && m.onSecond.conn == a.conn
	})
	isOlderThanLine := a.at < a.conn.openedAt-merge.Overlap
	wasStalled := w.during(a.message, func(i *incident) bool { return i.is(stallRoute) })
	isRepeat := a.deliveries > 1 && !old.isOpen() && a.onMain.conn == nil
	return isRepeat && wasStalled && isOlderThanLine && !hasLaterCopy
}

// isRouteJustBack: a merge does not know the publishers. So it needs some time to notice that a route is back, and that the
// held messages are older than delivered ones. A doubt or a move in that time delivers them.
func (w *world) isRouteJustBack(m *message) bool {
	return !slices.ContainsFunc(m.sub.messages, func(newer *message) bool {
		return newer.origin == m.origin && newer.at > m.at && newer.deliveries > 0 && w.now().Sub(newer.first.readAt) > 2*merge.Overlap
	})
}

// isSkippedAfterPause: a paused server can continue without its routes. A protected subscription then misses what the second
// line only holds, with a report: the messages after the pause, or all if the lines have had none in common.
func (w *world) isSkippedAfterPause(m *message) bool {
	return w.during(m, func(i *incident) bool {
		hasMatched := slices.ContainsFunc(m.sub.messages, func(old *message) bool {
			return old.onMain.conn == i.own && old.onSecond.conn == m.onSecond.conn && old.at < i.at-merge.Overlap
		})
		return i.is(pauseEndsRoutes) && i.hits(i.own.server) && (m.at > i.at+i.length-merge.Overlap || !hasMatched)
	})
}

// isHiddenByOtherFault: with two faults at once, the host can miss that its server has lost routes, because data still
// arrives or the driver is late. And it does not warn of a member of a queue group on a line that was never in use.
func (w *world) isHiddenByOtherFault(m *message) bool {
	return w.during(m, func(i *incident) bool {
		wasHeardLater := i.hits(i.own.server) && i.own.heard.Sub(epoch) > m.at+merge.Overlap
		return !i.isAlone && (i.harmsRoutes() && wasHeardLater || m.sub.IsGroup)
	})
}

// mayStayMiscounted: after a lost route, the count of equal messages can stay wrong while they flow. The host then says
// that it is not protected.
func (w *world) mayStayMiscounted() bool {
	return w.script.has(equalMessages) && w.holds && w.hasIncident((*incident).harmsRoutes)
}
