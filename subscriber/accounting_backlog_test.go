package subscriber_test

import (
	"fmt"
	"time"

	"vigil/subscriber"
)

// This file has rule 6, for Subscription.Backlog.

const backlogInterval = 250 * time.Millisecond

// watchBacklog checks the backlog between the steps, until the run ends.
func (w *world) watchBacklog(r *liveRun) {
	for {
		select {
		case <-time.After(backlogInterval):
			w.locked(func() { w.checkBacklogLocked(r) })
		case <-r.subscription.Done():
			return
		case <-w.t.Context().Done():
			return
		}
	}
}

// recordAnnouncedLocked records the messages that a delivery has announced. It also counts removed
// ones, so it never passes the last message that the server has counted.
func (w *world) recordAnnouncedLocked(r *liveRun, msg *subscriber.Msg) {
	id, left := messageID(msg), msg.Backlog()
	for id++; id < len(w.messages) && left > 0; id++ {
		if w.subject == "s.*" || w.subject == w.messages[id].subject {
			left--
		}
	}
	r.knownTo = max(r.knownTo, id)
}

// checkBacklogLocked reports only the first violation of a run.
func (w *world) checkBacklogLocked(r *liveRun) {
	if r == nil || r.subscription == nil || w.isWorkers || r.endingAt != never || r.hasWrongBacklog {
		return
	}
	n, isKnown := r.subscription.Backlog()
	if inProgress := len(r.handled) - r.lastBatchAt; r.isHandling && n < int64(inProgress) {
		r.hasWrongBacklog = true
		w.t.Errorf("rule 6: at %v the backlog is %d, %t, while the program has %d messages", w.now(), n, isKnown, inProgress)
		return
	}
	if n > 0 || !isKnown || w.isMirrorShort {
		return
	}
	reading := w.readings[len(w.readings)-1]
	var waiting []*message
	for _, m := range w.messages[r.doneTo:r.knownTo] {
		if m.removedAt > w.now() && !m.isHidden && reading.isFor(m) && !reading.hasHandled(m) {
			waiting = append(waiting, m)
		}
	}
	r.doneTo = r.knownTo
	if len(waiting) > 0 {
		r.hasWrongBacklog = true
		w.t.Errorf("rule 6: at %v the backlog is 0, but %v wait", w.now(), waiting)
	}
}

func (w *world) checkFinalBacklog() []string {
	if w.run == nil || w.isWorkers {
		return nil
	}
	if n, isKnown := w.run.subscription.Backlog(); n != 0 || !isKnown {
		return []string{fmt.Sprintf("rule 6: the final backlog is %d, %t", n, isKnown)}
	}
	return nil
}
