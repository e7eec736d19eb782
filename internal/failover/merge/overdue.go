package merge

//vigil:pure

import (
	"time"

	"vigil/internal/base/moment"
)

// ageSecond stops waiting for overdue copies. Both lines must have answered: a paused main server does not pass on the
// messages of its own publishers. A repeated message has less time, since later ones would pay its debt, and be dropped.
func (m *Merge[M]) ageSecond() {
	for owes := &m.second.owes; owes.len() > 0; {
		wait, e := copyWait, owes.oldest()
		if e.value.isRepeated {
			wait = Overlap
		}
		due := moment.Min(m.main.answers.DueBefore(wait), m.second.answers.DueBefore(wait))
		if !e.at.Before(due) {
			return
		}
		for e, _ = owes.take(e.key); e != nil; e, _ = owes.take(e.key) {
			overdue := m.second.overdue.add(e.key, 0, e.at)
			*overdue = e.value
			discarded, _ := m.discarded.take(e.key)
			switch {
			case e.value.isEcho, discarded != nil:
			case m.allowed.missing > 0 && m.early.has(e.key):
				m.allowed.missing--
			default:
				overdue.isLate = e.at.Before(due)
				m.recordMissing(e.at, overdue.isLate)
			}
		}
	}
}

// recordMissing counts a copy for which the merge has stopped waiting.
func (m *Merge[M]) recordMissing(deliveredAt time.Time, isLate bool) {
	if !m.lacksLateCopy() {
		m.missing.late = 0
		m.missing.since = deliveredAt
	}
	if isLate {
		m.missing.late++
	}
	m.missing.count++
	m.second.lackedAt = deliveredAt
}

// recordLateCopy is called when the second line has brought an overdue copy. Equal messages take each other's places, so the
// copy lowers the count of missing ones, even if the start has explained it.
func (m *Merge[M]) recordLateCopy(owed *entry[debt]) {
	if owed.value.isEcho {
		return
	}
	isCounted := owed.value.isLate && !owed.at.Before(m.missing.since) // recordMissing has forgotten older ones
	if isCounted {
		m.missing.late--
	}
	if m.missing.count > 0 {
		m.missing.count--
	} else {
		m.allowed.missing++
	}
}

// dropLateCopies drops held messages from before due that the second line has owed. They are not new messages with equal
// content, because the main line would have brought those, too.
//
// The search ends at the first message that stays, unless discardHeld will discard that message as one from the start.
func (m *Merge[M]) dropLateCopies(due time.Time) {
	for n := m.held.first; n < m.held.next; n = max(n+1, m.held.first) {
		h := m.held.get(n)
		if h.isRemoved {
			continue
		}
		if !h.at.Before(due) {
			return
		}
		m.dropCopiesOf(h.key, due)
		isPassedAtStart := n < m.passedBefore && h.at.Sub(m.subscribedAt) < startLength
		if !h.isRemoved && !isPassedAtStart {
			return
		}
	}
}

// dropCopiesOf is dropLateCopies for the held messages with one key.
func (m *Merge[M]) dropCopiesOf(key Key, due time.Time) {
	// While equal messages flow, a stalled route to the main server is more likely than a copy from the start.
	equal, _ := m.held.find(key)
	hasEnded := m.held.get(equal.last).at.Before(due.Add(-flowPause))
	isNearStart := m.isStart(m.held.get(equal.first).at.Add(-Overlap))
	mayBeEarly := hasEnded || isNearStart || hasEcho(&m.early, key)
	for c, ok := m.held.find(key); ok; c, ok = m.held.find(key) {
		arrivedAt := m.held.get(c.first).at
		switch {
		case m.second.overdue.has(key):
			owed, _ := m.second.overdue.take(key)
			m.recordLateCopy(owed)
		case !mayBeEarly || !m.early.has(key):
			return
		case !hasEnded:
			m.allowed.missing++ // if the message is new, the main line brings it, and no copy follows
		case m.allowed.extra == 0: // the start cannot have left another copy
			return
		default:
			m.allowed.extra--
			e, _ := m.early.take(key)
			if !e.value.isEcho && arrivedAt.Sub(m.subscribedAt) >= copyWait {
				m.gap.addMessage(arrivedAt, 0)
			}
		}
		m.held.take(key)
		m.recordGuess(arrivedAt)
	}
}

// hasEcho reports whether the oldest debt with a key is an echo.
func hasEcho(q *queue[debt], key Key) bool {
	c, ok := q.find(key)
	return ok && q.get(c.first).value.isEcho
}

// recordGuess keeps the earliest guess since the last match. Guesses are not made in the order of their messages.
func (m *Merge[M]) recordGuess(arrivedAt time.Time) {
	isSinceMatch := !arrivedAt.Before(m.matchedAt)
	isEarliest := !m.hasGuessedSinceMatch() || arrivedAt.Before(m.guessedAt)
	if isSinceMatch && isEarliest {
		m.guessedAt = arrivedAt
	}
}

// hasGuessedSinceMatch reports whether a dropped message may have come after the last match. Equal times count, because
// the messages of one read have the same time.
func (m *Merge[M]) hasGuessedSinceMatch() bool {
	return !m.guessedAt.IsZero() && !m.guessedAt.Before(m.matchedAt)
}

// discardHeld discards the held messages that the main line will not bring. They are lost to it if it has brought all
// later ones for a while: a route that was only stalled would have held some of those back, too.
func (m *Merge[M]) discardHeld() {
	main := m.main.answers
	dueFromStart := moment.Min(m.subscribedAt.Add(startLength), main.DueBefore(flowPause))
	if h, n := m.held.newestBefore(dueFromStart); h != nil && (n < m.passedBefore || n+1 == m.held.next) {
		m.discardBefore(n + 1)
	}
	if h, n := m.held.newestBefore(main.DueBefore(Overlap / 2)); h != nil {
		if moment.Min(m.matchedAt, main.DueBefore(Overlap/2)).Sub(h.at) > Overlap {
			m.lostBefore = n + 1
		}
		maxHold := MaxBehind
		if m.hasAgreed && m.missing.count == 0 { // the client may still change to the second line
			maxHold = routeLife
		}
		isPassedOver := n < m.passedBefore && h.at.Before(main.DueBefore(copyWait))
		if isPassedOver || !m.behindSince.IsZero() && main.Sent.Sub(m.behindSince) >= maxHold {
			m.discardBefore(n + 1)
		}
	}
	if !m.held.hasBefore(main.DueBefore(copyWait)) {
		m.behindSince = time.Time{}
	} else if m.behindSince.IsZero() && !m.mayHoldOnlyCopies() {
		m.behindSince = m.held.oldest().at
	}
}

// mayHoldOnlyCopies reports whether all held messages may be late copies. dropLateCopies drops equal ones only after their
// flow has ended, and a stalled route to the second server can hide that end. So the main line gets twice the time.
func (m *Merge[M]) mayHoldOnlyCopies() bool {
	if m.held.hasBefore(m.main.answers.DueBefore(2 * copyWait)) {
		return false
	}
	for n := m.held.first; n < m.held.next; n++ {
		h := m.held.get(n)
		if equal, _ := m.held.find(h.key); h.isRemoved || equal.first != n {
			continue
		}
		if m.held.count(h.key) > m.early.count(h.key)+m.second.overdue.count(h.key) {
			return false
		}
	}
	return true
}

// discardPassed is called when a main line that lacks messages has ended. It discards the held messages that could come
// after a newer one of their publisher.
//
// Any message on a slower route is passed over for a moment. So the latest ones stay if the main line lacks only messages
// from the start, or from a route that has been back for a while.
func (m *Merge[M]) discardPassed() {
	if h, n := m.held.newestBefore(m.deliveredAt); h != nil && m.missing.count+m.second.owes.len() > 0 {
		m.passedBefore = max(m.passedBefore, n+1) // the second line does not show the place of the last messages
	}
	hasNeverAgreed, explainedBefore := m.hasLacked(&m.main) && !m.hasAgreed, m.lostBefore
	if h, n := m.held.newestBefore(m.subscribedAt.Add(Overlap)); h != nil {
		explainedBefore = max(explainedBefore, n+1)
	}
	m.discardBefore(min(explainedBefore, m.passedBefore))
	if hasNeverAgreed || m.holdsOverdue() {
		m.discard(m.passedBefore, Overlap) // the deaf window of a line that is not in step ends there
	}
}

// discardBefore discards the held messages before a number, as a gap. But a new line may begin with messages that are
// older than the subscription, or were delivered before Expect.
func (m *Merge[M]) discardBefore(n uint64) { m.discard(n, startLength) }

// discard is discardBefore. Only messages that have arrived within unreported after Subscribed may be left out of the gap.
func (m *Merge[M]) discard(n uint64, unreported time.Duration) {
	for m.held.first < n {
		h, _ := m.held.take(m.held.oldest().key)
		m.discarded.add(h.key, 0, h.at)
		age := h.at.Sub(m.subscribedAt)
		if age >= startLength {
			m.main.lackedAt = h.at
		}
		if age >= unreported || m.hasAgreed {
			m.gap.addMessage(h.at, 1)
		}
	}
}
