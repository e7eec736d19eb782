package lines_test

import (
	"fmt"
	"slices"
	"time"

	"vigil/connection"
	"vigil/internal/failover"
	"vigil/internal/failover/lines"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
)

// This file has the rules about lines and events.

// record is what the rules remember of a run.
type record struct {
	reports     []report
	protections []connection.Event // each EventProtected
	lost        *conn              // from EventLost until EventResumed
	story       []string           // the events, without times
	logins      int
	delivered   int64
	wasFull     bool
	wokeAt      time.Duration // the last timer or comparison
	steps       int

	loggedInAt      time.Duration // the last attempt of a search that has worked
	newestDelivered time.Duration // when the newest message that the program has got was published

	// From the last comparison.
	comparedUntil time.Time
	holds         bool
}

// report is an event that may have a deaf window.
type report struct {
	connection.Event
	left, next *server // only for EventResumed
}

func (w *world) emit(e connection.Event) {
	e.At = w.now()
	c, text := w.host.own, ""
	switch e.Kind {
	case connection.EventLost:
		w.require(w.lost == nil, "events", "Lost follows Lost")
		w.require(w.hasIncident(func(i *incident) bool {
			return i.hits(c.server) || i.harmsRoutes() && e.Loss.Cause == connection.CauseNotDelivering
		}),
			"worse", "a server without a fault is lost")
		w.lost, text = c, "lost "+c.info.ID
	case connection.EventResumed:
		w.require(e.DeafTo.After(e.DeafFrom) || !w.isCountUncertain(), "count", "no window, although equal messages were flowing")
		text = "resumed at " + c.info.ID
		if c == w.lost {
			text = "revived"
		} else if e.DeafTo.Sub(e.At) < -merge.Overlap {
			text += " early"
		}
		w.reports, w.lost = append(w.reports, report{e, w.lost.server, c.server}), nil
	case connection.EventProtected:
		w.require(!w.isSpareSilent(), "protected", "the second line has brought nothing, although messages flow")
		w.protections = append(w.protections, e)
		text = "protected by " + w.host.spare.info.ID
	case connection.EventUnprotected:
		text = "unprotected"
	case connection.EventLinesDiffer:
		w.reports = append(w.reports, report{Event: e})
		text = map[error]string{connection.ErrMainBehind: "main behind", connection.ErrSecondBehind: "second behind", connection.ErrEqualMessages: "guess"}[e.Err]
	}
	if e.DeafTo.After(e.DeafFrom) {
		text += " with a window"
		w.logf("%s from %v to %v", text, e.DeafFrom.Sub(epoch).Round(ms), e.DeafTo.Sub(epoch).Round(ms))
	} else {
		w.logf("%s", text)
	}
	w.story = append(w.story, text)
}

func (w *world) hasIncident(f func(*incident) bool) bool { return slices.ContainsFunc(w.incidents, f) }

func (w *world) openConns() (n int) {
	for _, c := range w.conns {
		if c.isOpen() {
			n++
		}
	}
	return n
}

func (w *world) checkProgress() {
	w.steps++
	w.require(w.steps < 1000+int(w.elapsed/ms), "idle", "more than one step in a millisecond")
}

// checkAction is called at the moment of the decision.
func (h *host) checkAction(a lines.Action) {
	switch a.Kind {
	case lines.Ping:
		h.require(h.driver.hasLine(a.Side), "actions", "Ping on a line that has ended")
	case lines.CloseSpare, lines.Promote:
		h.require(h.driver.hasLine(merge.Spare), "actions", "there is no spare line")
	case lines.Search:
		h.require(!h.config.Adopts || h.openConns() <= 3, "lines", "more than two lines and the result of a search")
	case lines.Leave, lines.CloseOwn:
		h.require(h.driver.hasLine(merge.Own), "actions", "the own line has ended already")
		h.checkReasonToEnd(a.Loss)
		h.checkServerAnswers(a.Loss)
		h.checkExit(a.Loss)
	case lines.Recheck:
		since := a.Loss.At
		if h.foundAt.Sub(since) > 500*ms { // no server has answered during the first recheck, so a second one follows the answer
			since = h.foundAt
		}
		isLate := a.Loss.Cause == connection.CauseHostGone && h.now().Sub(since) > 600*ms
		isDriverLate := h.hasIncident(func(i *incident) bool { return i.is(lateDriver) })
		h.require(!isLate || isDriverLate, "late", "the recheck delays the change by more than 0.6 s")
	case lines.ReportResumed:
		h.require(h.lost != nil, "events", "Resumed without Lost")
	}
}

// checkReasonToEnd checks that the host does not give up a line with which plain nats.go would be better off.
func (h *host) checkReasonToEnd(loss *connection.Loss) {
	c, last := h.own, h.incidents[len(h.incidents)-1]
	switch {
	case h.isLeaving, c.info.InLameDuck:
	case loss.Cause == connection.CauseNotDelivering:
		h.require(h.hasIncident(func(i *incident) bool { return i.harmsRoutes() && h.elapsed-i.at >= 10*sec-sec/2 }),
			"worse", "a server that answers is left before it has lacked messages for 10 s")
		isSplit := last.isAlone && last.kind == dropRoute && last.hits(c.server) && last.hits(h.spare.server) && last.own == c
		h.require(!isSplit || !slices.Contains(h.publishers, c.server), "worse", "a server is left for one that lacks its messages")
	case h.wasFull, h.mayGiveUp(loss):
	default:
		isOnlyServerPaused := h.script.has(singleServer) && last.isAlone && c.server.isPaused()
		h.require(!h.config.Adopts || !isOnlyServerPaused, "worse", "a client leaves its only server during a pause")
		h.require(!c.isRecovering(loss), "worse", "a line is closed that works again")
		h.require(h.config.Adopts || h.search == nil || !h.search.isRefused, "worse", "a line is closed although no login works")
		wasCutOver := last.is(cut, cutUp, cutDown, isolate) && epoch.Add(last.at+last.length).Before(loss.At)
		h.require(!last.isAlone || !wasCutOver, "worse", "a server is left although its cut was over at the loss")
		mustWait := last.isAlone && c.server.isPaused() && c.tcp().Known && !(h.config.Adopts && h.script.hasAlways())
		h.require(!mustWait || h.now().Sub(loss.At) >= h.facts.PausedWait.Length || h.spare != nil && h.spare.subjects != 0,
			"worse", "a paused server is left before PausedWait")
	}
}

// giveUpAfter is Config.GiveUpAfter with the option shortPings.
const giveUpAfter = 20 * sec

func (h *host) mayGiveUp(loss *connection.Loss) bool {
	return h.script.has(shortPings) && h.now().Sub(loss.At) >= giveUpAfter
}

// checkServerAnswers checks that no timer ends a stale line while no server answers. A line with proof of its end,
// such as a reset, needs no action of the machine.
func (h *host) checkServerAnswers(loss *connection.Loss) {
	if !loss.Cause.Stale() || h.isLeaving || h.mayGiveUp(loss) {
		return
	}
	hasCandidate := !h.config.Adopts && h.loggedInAt > 0 && h.elapsed-h.loggedInAt <= lines.CandidateLife
	h.require(hasCandidate || h.spare.isOpen(), "keep", "a stale line is closed while no server answers")
}

// maxDeafTime is the time after the last fault in which the host must receive again. It has the longest wait for a line
// that may have survived, 136 s, and the time for a search and a login.
const maxDeafTime = 150 * sec

// expectMessagesAfterFaults checks that no schedule leaves the host deaf.
func (w *world) expectMessagesAfterFaults() {
	w.after(w.script.faultsEnd()+maxDeafTime, func() {
		w.require(w.hasReceivedAfterFaults(), "deaf", fmt.Sprint("nothing new has arrived ", maxDeafTime, " after the last fault"))
	})
}

// hasReceivedAfterFaults reports whether the program has got a message that was published after the last fault. For a
// publisher, the PONG for a PING from that time counts.
func (w *world) hasReceivedAfterFaults() bool {
	end := w.script.faultsEnd()
	if w.script.host == publisher {
		return w.host.own.answers.Sent.Sub(epoch) > end
	}
	return w.newestDelivered > end
}

// checkExit checks the choice between a reset and a half-close for the own line.
func (h *host) checkExit(loss *connection.Loss) {
	c := h.own
	if !loss.Cause.Stale() {
		return
	}
	isReset := liveness.IsCutOff(loss, c.tcp(), failover.NoResult)
	last := h.incidents[len(h.incidents)-1]
	isOnlyPaused := last.isAlone && c.server.isPaused() && c.tcp().Known
	h.require(!isOnlyPaused || !isReset, "worse", "a reset discards the input of a paused server")
	hasStuckData := c.up.isCut() && len(c.up.unacked) > 0 && (last.isAlone || c.up.backoff >= 3)
	h.require(!hasStuckData || isReset, "worse", "the old socket can send its data after the cut")
}

// maxRestartWait is the time in which a host must use a single server that has restarted.
const maxRestartWait = 3 * sec

// maxForgottenWait is the time in which a host with TCP_INFO must replace a line that a NAT has forgotten. A line
// that is stale already may have no data to repeat. The model has no keep-alives, so only maxDeafTime applies then.
const maxForgottenWait = 5 * sec

// expectReaction checks how soon the host reacts to a single fault.
func (w *world) expectReaction(i *incident) {
	h, c := w.host, i.own
	within := func(d time.Duration, text string, isDone func() bool) {
		if i.isAlone && i.length > d {
			w.after(d, func() { w.require(isDone(), "late", fmt.Sprint(text, " after ", d)) })
		}
	}
	hasMoved := func() bool { return h.own != c && w.lost == nil }
	switch {
	case i.is(dropRoute, stallRoute) && i.wasProtected:
		a, b := i.servers[0], i.servers[1]
		lacks := func(s, origin *server) bool {
			return (s == c.server || s == h.spare.server) && slices.Contains(w.publishers, origin)
		}
		if h.spare != nil && (lacks(a, b) || lacks(b, a)) {
			second := h.spare
			within(4500*ms, "still protected", func() bool { return h.protection.State != connection.Protected || h.spare != second })
		}
	case !i.hits(c.server):
	case w.script.has(singleServer):
		if i.is(powerLoss, cut, cutDown, kill, pause) {
			within(2*sec, "not lost", func() bool { return w.lost != nil })
		}
		if i.isAlone && i.is(pause) && i.length > 2*sec && !w.script.has(shortPings) {
			w.after(i.length+sec, func() { w.require(h.own == c && w.lost == nil, "keep", "the line does not work again after a pause") })
		}
		if i.isAlone && i.is(forget) && w.lost == nil && c.tcp().Known {
			w.after(maxForgottenWait, func() { w.require(hasMoved(), "late", "a forgotten line is not replaced") })
		}
		if i.isAlone && i.is(powerLoss, kill, lameDuck) {
			w.after(i.length+maxRestartWait, func() { w.require(hasMoved(), "late", "not resumed after the restart") })
		}
	case i.is(powerLoss, isolate, cut, cutDown, kill):
		within(2*sec, "not lost", func() bool { return w.lost != nil || h.own != c })
		within(4*sec, "not resumed", hasMoved)
	case i.is(pause, pauseEndsRoutes):
		within(2*sec, "not lost", func() bool { return w.lost != nil || h.own != c })
		within(4*sec+h.facts.PausedWait.Length, "not resumed", hasMoved)
	case i.is(lameDuck) && h.config.Adopts:
		within(5*sec, "still in lame duck mode", hasMoved)
	}
}

func (w *world) hasRecovered() bool {
	if w.script.hasAlways() {
		return w.lost == nil && w.openConns() == 2 && (w.host.protection.State == connection.Protected || w.mayStayMiscounted())
	}
	return w.lost == nil && w.openConns() == 1
}

func (w *world) checkLogins() {
	limit := 1
	for _, f := range w.script.faults {
		limit += 15 + int(f.length/sec)
		if f.kind == refuseLogins { // each server gets about one a second, and more at first
			limit += 30 + 5*int(f.length/sec)
		}
	}
	w.require(w.logins <= limit, "logins", fmt.Sprint(w.logins, " logins"))
}
