package subscriber_test

import (
	"fmt"
	"math"
	"slices"
	"time"

	"vigil/subscriber"
)

// The rules compare what a reader has handled and reported with a model of its stream. All times
// count from the start of the schedule.
//
//  1. Each message that the stream still has is handled, in order. Only a later run repeats one.
//  2. An event admits each loss: with a count that includes it, with an error, or as "unknown".
//  3. NoneMissed is true.
//  4. Dropped is never too high, and "unknown" needs a removal.
//  5. A batch keeps its limit and the order. After a rollback, the next one begins with the same message.
//  6. Backlog includes the current messages. It is not a known 0 while a message waits that was stored
//     before the run began, or that a delivery has announced. It is a known 0 in the end.
//  7. A message whose ack has outlasted a setback is not handled again.
//  8. No check downloads a large message, except one that has taken the known message's sequence in a setback.
//
// Workers has no order and no reports, so it must only handle each message that the stream has at the
// end. After a setback, Durable and Workers may repeat the messages that rule 7 allows, and Replay none.

const never time.Duration = math.MaxInt64

// message is a message in the model of the stream.
type message struct {
	id, firstID         int // firstID is that of sequence 1 in the same stream
	seq                 int
	subject             string
	storedAt, removedAt time.Duration
	// isFleeting is set if a limit removed the message at once, while the reader was connected. The
	// server may never have offered it, so a reader of one subject cannot distinguish it from others.
	isFleeting bool
	isUndone   bool // the stream has lost it with its end
	isHidden   bool // a consumer was ahead of it, and no running program had that position
}

func (m *message) String() string { return fmt.Sprint(m.seq) }

// handling is a message that the program has got, and has not rolled back.
type handling struct {
	id int
	at time.Duration
}

// report is an EventCaughtUp.
type report struct {
	subscriber.Event
	run             *run
	connectedAt, at time.Duration
}

// capacity returns the number of losses that the event admits.
func (r report) capacity() int {
	if r.Err != nil || !r.NoneMissed && r.Dropped.Messages == 0 {
		return math.MaxInt
	}
	return int(r.Dropped.Messages)
}

// run is the record of one program, from Connect to its end.
type run struct {
	firstID  int // of the stream at its start
	handled  []handling
	reports  []report
	setbacks []setbackOfRun

	lastBatchAt int // the index in handled of the last batch, or of the last message for a handler

	connectedAt       time.Duration // of the latest connection
	disturbedAt       time.Duration // the latest fault of its link; negative without one
	endingAt, endedAt time.Duration

	isKilled         bool
	isCalm           bool // it had no backlog at its start, and nothing has hindered it
	isStreamReplaced bool
}

func (r *run) lastID() int {
	if len(r.handled) == 0 {
		return -1
	}
	return r.handled[len(r.handled)-1].id
}

func (r *run) hasHandled(id int) bool {
	return slices.ContainsFunc(r.handled, func(h handling) bool { return h.id == id })
}

// mayBeUnacked reports whether the broker may lack the ack of a message that the run has handled.
func (r *run) mayBeUnacked(id int) bool {
	return r.disturbedAt >= 0 || slices.ContainsFunc(r.handled[r.lastBatchAt:], func(h handling) bool { return h.id == id })
}

func (r *run) dropped() (sum int) {
	for _, e := range r.reports {
		sum += int(e.Dropped.Messages)
	}
	return sum
}

// reading is the runs that share a position: one run of Replay, or those of one durable consumer.
type reading struct {
	setup
	world     *world
	from      startPoint
	firstID   int
	startedAt time.Duration
	runs      []*run
}

func (r *reading) reports() (all []report) {
	for _, run := range r.runs {
		all = append(all, run.reports...)
	}
	return all
}

func (r *reading) hasHandled(m *message) bool {
	return slices.ContainsFunc(r.runs, func(run *run) bool { return run.hasHandled(m.id) })
}

// mayRepeat reports whether the reader may begin again at an earlier message at this time.
func (r *reading) mayRepeat(at time.Duration) bool {
	return at >= r.world.wentBackAt && r.isDurable
}

// isOlder reports whether the message has the reader's subject, but is before its start.
func (r *reading) isOlder(m *message) bool {
	return m.id < r.firstID && (r.subject == "s.*" || r.subject == m.subject)
}

// isFor reports whether the reader has subscribed to the message.
func (r *reading) isFor(m *message) bool {
	wasGone := r.from == fromBeginning && m.removedAt <= r.startedAt
	return m.id >= r.firstID && !wasGone && (r.subject == "s.*" || r.subject == m.subject)
}

// passedBy returns the first run that has handled a message after m, and the time. The run may be nil.
func (r *reading) passedBy(m *message) (*run, time.Duration) {
	for _, run := range r.runs {
		for _, h := range run.handled {
			if h.id > m.id {
				return run, h.at
			}
		}
	}
	return nil, never
}

// lost returns the messages that no run has handled. A reading that has ended owes nothing after its
// last message.
func (r *reading) lost() (lost []*message) {
	hasEnded := r.runs[len(r.runs)-1].endingAt != never
	for _, m := range r.world.messages {
		passer, _ := r.passedBy(m)
		if r.isFor(m) && !r.hasHandled(m) && !m.isUndone && !m.isHidden && (passer != nil || !hasEnded) {
			lost = append(lost, m)
		}
	}
	return lost
}

// isExcused reports whether the reader need not admit the loss of m. A kill can lose the last report.
func (r *reading) isExcused(m *message) bool {
	isBeforeKill := slices.ContainsFunc(r.runs, func(run *run) bool { return run.isKilled && m.removedAt <= run.endingAt })
	isWithinLag := r.setback == atMirror && m.removedAt-m.storedAt <= time.Second // it looks like the way from a far origin
	return isBeforeKill || isWithinLag || m.isFleeting && r.subject != "s.*"
}

func (r *reading) violations() []string {
	lost := r.lost()
	if r.isWorkers {
		hasEnded := r.runs[len(r.runs)-1].endingAt != never // a new consumer runs its jobs
		kept := slices.DeleteFunc(lost, func(m *message) bool { return hasEnded || m.removedAt <= r.world.now() })
		return append(violation("rule 1: the jobs %v have not run", kept), r.checkRepeats()...)
	}
	toAdmit := slices.DeleteFunc(slices.Clone(lost), r.isExcused)
	return slices.Concat(r.checkOrder(), r.checkSkipped(lost), r.checkAdmitted(toAdmit), r.checkNewStreams(), r.checkProofs(toAdmit),
		r.checkSetbacks(), r.checkAlarms(), r.checkRepeats())
}

func violation(format string, messages []*message) []string {
	if len(messages) == 0 {
		return nil
	}
	return []string{fmt.Sprintf(format, messages)}
}

func (r *reading) checkOrder() []string {
	var foreign, repeated, late []*message
	handledBy, highest := make(map[int]*run), -1
	for _, run := range r.runs {
		for _, h := range run.handled {
			m, earlier := r.world.messages[h.id], handledBy[h.id]
			switch {
			case m.isUndone && h.at > m.removedAt: // it has no place in the stream's order
				continue
			case r.mayRepeat(h.at) && r.world.hasRouteFaults && m.removedAt < h.at && earlier == nil && h.id < highest:
				continue // a late delivery from before the setback looks like one after a reset of the consumer
			case r.mayRepeat(h.at) && (earlier != nil || r.isOlder(m) || m.isHidden):
				continue
			case !r.isFor(m):
				foreign = append(foreign, m)
			case earlier == run, earlier != nil && !earlier.mayBeUnacked(h.id):
				repeated = append(repeated, m)
			case earlier == nil && h.id < highest:
				late = append(late, m)
			}
			handledBy[h.id] = run
			highest = max(highest, h.id)
		}
	}
	return slices.Concat(violation("rule 1: %v are not for this reader", foreign),
		violation("rule 1: %v came again", repeated), violation("rule 1: %v came after a later message", late))
}

func (r *reading) checkSkipped(lost []*message) []string {
	var skipped []*message
	for _, m := range lost {
		_, passedAt := r.passedBy(m)
		if m.removedAt > min(passedAt, r.world.now()) {
			skipped = append(skipped, m)
		}
	}
	return violation("rule 1: %v were not handled, although the stream had them", skipped)
}

// checkAdmitted gives each loss to the first event after the removal that has capacity left. A run
// that has handled a later message must not end without reporting that loss.
func (r *reading) checkAdmitted(lost []*message) []string {
	var silent []*message
	reports := r.reports()
	used := make([]int, len(reports))
nextLoss:
	for _, m := range lost {
		deadline := never
		if passer, _ := r.passedBy(m); passer != nil {
			deadline = passer.endedAt
		}
		for i, e := range reports {
			if m.removedAt <= e.at && e.at <= deadline && used[i] < e.capacity() {
				used[i]++
				continue nextLoss
			}
		}
		silent = append(silent, m)
	}
	return violation("rule 2: no event admits the loss of %v in time", silent)
}

func (r *reading) checkNewStreams() []string {
	for _, run := range r.runs {
		hasReadNew := run.lastID() >= 0 && r.world.messages[run.lastID()].firstID != run.firstID
		hasError := slices.ContainsFunc(run.reports, func(e report) bool { return e.Err != nil })
		switch {
		case hasReadNew && !hasError && !run.isKilled:
			return []string{"rule 2: a run has read a new stream, and no event has an error"}
		case hasError && !run.isStreamReplaced && r.world.wentBackAt >= run.endedAt:
			return []string{"rule 4: an event has an error, but the stream is the same"}
		}
	}
	return nil
}

// checkProofs applies rule 3. A proof covers the messages from the last handled one to the stream's
// end, at the start of its connection. A message that has arrived can still be lost after a true
// proof, but only with the run or its connection.
func (r *reading) checkProofs(lost []*message) []string {
	var denied []*message
	reports := r.reports()
	for _, m := range lost {
		_, passedAt := r.passedBy(m)
		for _, e := range reports {
			if e.at >= m.removedAt && e.capacity() > 0 {
				break
			}
			isCovered := m.storedAt < e.connectedAt && passedAt >= e.connectedAt
			hasNotArrived := m.removedAt < e.connectedAt || e.run.lastID() > m.id && e.run.disturbedAt < e.connectedAt
			if e.NoneMissed && isCovered && hasNotArrived {
				denied = append(denied, m)
				break
			}
		}
	}
	return violation("rule 3: an event has NoneMissed, but %v were lost", denied)
}

func (r *reading) checkAlarms() []string {
	for i, run := range r.runs {
		sum := 0
		for _, e := range run.reports {
			sum += int(e.Dropped.Messages)
			hasRemoved := slices.ContainsFunc(r.world.messages, func(m *message) bool { return m.removedAt <= e.at })
			if most := r.mayCount(i, e.at); sum > most {
				return []string{fmt.Sprintf("rule 4: at %v a run has counted %d messages, and lacks only %d", e.at, sum, most)}
			}
			if !e.NoneMissed && !hasRemoved && !run.isStreamReplaced && e.at < r.world.wentBackAt && e.at < run.endingAt {
				return []string{fmt.Sprintf("rule 4: %q, but the stream has removed nothing", e.Event)}
			}
		}
	}
	return nil
}

// mayCount returns the number of removed messages that the run with this index lacks at a time. It
// cannot know the subjects of those, unless it is calm. Nor can it know what an earlier run has
// reported, or has handled without a certain ack.
func (r *reading) mayCount(index int, at time.Duration) (count int) {
	first, run := r.firstID, r.runs[index]
	if r.mayRepeat(at) || at >= r.world.wentBackAt && r.isRestored() { // it may pass each removed message again
		return math.MaxInt
	}
	for _, earlier := range r.runs[:index] {
		for _, h := range earlier.handled {
			if !earlier.mayBeUnacked(h.id) {
				first = max(first, h.id+1)
			}
		}
	}
	for _, m := range r.world.messages[first:] {
		if m.removedAt <= at && !run.hasHandled(m.id) && (r.isFor(m) || !run.isCalm) {
			count++
		}
	}
	return count
}
