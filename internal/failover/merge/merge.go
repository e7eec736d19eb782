package merge

//vigil:pure

import (
	"time"

	"vigil/internal/base/moment"
	"vigil/internal/failover/liveness"
)

const (
	// Overlap is the time in which a new subscription reaches all servers of a cluster.
	Overlap = liveness.SubscriptionSpread
	// MaxHeld is the limit of the held messages in bytes, and MaxCounts that of the copies that a line owes. Both are for
	// all merges of a client together. Past a limit, the caller must close the second line.
	MaxHeld   = 64 << 20
	MaxCounts = 1 << 20
)

// Memory counts the held messages of several merges.
type Memory struct{ held int }

// IsFull reports whether the held messages have more than MaxHeld bytes.
func (m *Memory) IsFull() bool { return m.held > MaxHeld }

// phase is the state of the second line for one subscription.
type phase uint8

const (
	alone    phase = iota // there is no second line, and none is expected
	expected              // a second line is sought, or has not confirmed the subscription yet
	joining               // it has confirmed the subscription, and the lines are not in step yet
	inStep
	open
)

// debt is a copy that a line owes.
type debt struct {
	isEcho     bool // the client has published the message itself
	isRepeated bool // an equal message came shortly before
	isLate     bool // it has been counted in missingCopies.late
}

// line is the state of one line.
type line struct {
	owes     queue[debt]
	overdue  queue[debt] // these copies wait in a stalled route, or never come
	answers  liveness.Answers
	lackedAt time.Time // when the newest message arrived for which the merge has stopped waiting on this line
}

// Merge merges the two lines of one subscription. M is a held message. A Merge is not safe for concurrent use.
type Merge[M any] struct {
	main      line
	held      queue[M]
	gap       Gap
	promotion promotion
	recent    [32]Key // of delivered messages, by their lowest bits
	pair
}

// pair is the state that ends with the second line.
type pair struct {
	phase     phase
	second    line
	early     queue[debt] // delivered while the second line began, so it may never have had them
	discarded queue[debt] // the main line may bring them after all

	subscribedAt time.Time // when the second line confirmed the subscription
	startEnd     time.Time // later messages must be on both lines; zero until a PONG of the main line shows that
	deliveredAt  time.Time // when the main line last brought a new message
	repeatedAt   time.Time // the same, for a repeated message right after another message
	matchedAt    time.Time // when the second line brought the newest message that both have brought
	behindSince  time.Time // since when held messages are overdue without a break, or zero
	guessedAt    time.Time // when the first held message since matchedAt arrived that was treated as a late copy
	openedAt     time.Time // Answers.Sent of the main line at that time; other data can end a doubt before the late PONG
	droppedAt    time.Time // when a message of the main line was last treated as a late copy
	dropped      Key       // its key

	passedBefore  uint64 // the number before which held messages are passed over
	lostBefore    uint64 // the same, for those after which the main line has brought all for Overlap
	backlogBefore uint64 // the same, for those that may have waited in a route since before the second line began

	missing   missingCopies
	allowed   allowance
	hasAgreed bool // both lines have brought the same messages, at least one
}

// missingCopies describes the copies that the second line has never brought, also forgotten ones.
type missingCopies struct {
	count int
	// late counts the recent ones whose own time was over. ageSecond also stops waiting for newer equal messages.
	late  int
	since time.Time // when the first of the late ones was delivered
}

// allowance has the differences between the lines that their start can explain.
type allowance struct {
	missing int // copies that the second line owes, and never brings
	extra   int // copies that it brings, and does not owe
}

// New returns a merge without a second line. It counts its held messages in memory.
func New[M any](memory *Memory) *Merge[M] { return &Merge[M]{held: queue[M]{bytes: &memory.held}} }

// Expect prepares for a second line. Call it as early as possible before the SUB: from now on, the merge recognizes the
// copies of delivered messages that the new line may still bring.
func (m *Merge[M]) Expect() { m.phase = max(m.phase, expected) }

// Subscribed is called when the second server has confirmed the subscription.
func (m *Merge[M]) Subscribed(now time.Time) {
	if m.phase == expected {
		m.phase = joining
		m.subscribedAt = now
		m.allowed = allowance{missing: m.early.len(), extra: m.early.len()}
	}
}

// FromMain handles a message of the main line, and reports whether to deliver it.
func (m *Merge[M]) FromMain(key Key, now time.Time) (deliver bool) {
	owed, _ := m.main.owes.take(key)
	if owed != nil {
		if !owed.at.After(m.promotion.at) && !owed.value.isEcho && now.Sub(owed.at) > startLength { // it may only be equal
			m.gap.addMessage(now, 0)
		}
		return false
	}
	held, n := m.held.take(key)
	isOwedByOneLine := !m.main.overdue.hasBefore(m.subscribedAt) // a later second line may bring the late copy, too
	isLateCopy := held == nil && (m.takeLateCopy(&m.main.overdue, key, now) || m.takeInFlight(key, now))
	if isLateCopy {
		if isOwedByOneLine {
			m.dropped, m.droppedAt = key, now
		}
		return false
	}
	d := m.newDebt(key)
	if held != nil {
		m.markBacklog(n, d, 0)
		m.passedBefore, m.matchedAt = max(m.passedBefore, n), moment.Max(m.matchedAt, held.at)
		if m.isStart(held.at) { // it may only be equal
			m.addEarly(key, debt{isRepeated: true}, now)
			m.allowed.extra++
		}
	} else {
		m.oweSecond(key, d, now)
		if m.discarded.has(key) {
			m.matchedAt = now
		}
	}
	if d.isRepeated && now.Sub(m.deliveredAt) < startLength {
		m.repeatedAt = now
	}
	// The main line may have skipped messages. An open second line would deliver them after this one.
	m.phase, m.deliveredAt = min(m.phase, inStep), now
	return true
}

// promotion describes the last Promote.
type promotion struct {
	at       time.Time
	inFlight queue[debt] // the main line may bring these copies within Overlap after at
}

func (m *Merge[M]) takeInFlight(key Key, now time.Time) bool {
	mayCome := m.promotion.inFlight.len() > 0 && now.Sub(m.promotion.at) < Overlap
	return mayCome && m.takeLateCopy(&m.promotion.inFlight, key, now)
}

// oweSecond records that the second line will bring a copy, or at its start, that it may.
func (m *Merge[M]) oweSecond(key Key, d debt, now time.Time) {
	if m.phase >= joining {
		*m.second.owes.add(key, 0, now) = d
	}
	if m.phase != alone && m.isStart(now) {
		m.addEarly(key, d, now)
	}
	if m.phase == expected { // for a Promote before Subscribed
		m.allowed.extra++
	}
}

func (m *Merge[M]) addEarly(key Key, d debt, at time.Time) {
	*m.early.add(key, 0, at) = d
	m.allowed.missing++
}

// FromSecond handles a message of the second line, and reports whether to deliver it. If hold is not nil, the caller
// must store the message there, and may reuse the memory of the value that it finds. size is that of the message.
func (m *Merge[M]) FromSecond(key Key, size int, now time.Time) (deliver bool, hold *M) {
	if m.phase == alone {
		return false, nil
	}
	owed, _ := m.second.owes.take(key)
	if owed != nil {
		if m.isStart(now) { // this may be an older equal message, and the copy may follow
			m.allowed.extra++
		}
		if !owed.value.isEcho {
			m.markBacklog(m.held.next, owed.value, now.Sub(owed.at))
			m.passedBefore, m.matchedAt = m.held.next, now
		}
		return false, nil
	}
	if key == m.dropped && m.droppedAt.After(m.deliveredAt) && now.Sub(m.droppedAt) < Overlap { // so it was new
		m.deliveredAt, m.matchedAt = now, now
		return true, nil
	}
	if m.phase == open {
		return m.admit(key, now), nil
	}
	return false, m.held.add(key, size+heldOverhead, now)
}

// markBacklog is called for a message that both lines have brought. The second line has brought it before the held message
// with the number n, and later than the main line by lag.
//
// If a new line begins to match, or is late, a stalled route to its server may just have recovered. That route first brings
// its backlog, which can be much older than the line. So only the main line may deliver the earlier held messages.
func (m *Merge[M]) markBacklog(n uint64, d debt, lag time.Duration) {
	if m.phase != joining || d.isRepeated {
		return
	}
	if m.matchedAt.IsZero() || lag > Overlap/2 {
		m.backlogBefore = n
	}
}

// admit reports whether the second line delivers a message in place of the main one.
func (m *Merge[M]) admit(key Key, at time.Time) bool {
	isEarly := m.phase == expected || at.Sub(m.subscribedAt) < copyWait
	isCopy := m.takeOverdueCopy(key, at) || isEarly && m.takeEarlyCopy(key, at)
	if !isCopy {
		*m.main.owes.add(key, 0, at) = m.newDebt(key)
	}
	return !isCopy
}

// takeOverdueCopy is takeLateCopy for the overdue copies of the second line. A guess does not lower the count of missing
// ones. If it is wrong, the main line still brings the message, and no copy follows. The allowance excuses that copy if it
// equals a message from the start.
func (m *Merge[M]) takeOverdueCopy(key Key, at time.Time) bool {
	isEcho := hasEcho(&m.second.overdue, key)
	isCopy := m.takeLateCopy(&m.second.overdue, key, at)
	if isCopy && !isEcho {
		m.allowed.missing++
	}
	return isCopy
}

// takeEarlyCopy is takeLateCopy for the messages from the start. If the guess is wrong, the main line still brings the
// message, and no copy follows. That must not count as missing.
func (m *Merge[M]) takeEarlyCopy(key Key, at time.Time) bool {
	isEcho := hasEcho(&m.early, key)
	isCopy := m.takeLateCopy(&m.early, key, at)
	if isCopy && !isEcho {
		m.addEarly(key, debt{isRepeated: true}, at)
	}
	return isCopy
}

// newDebt is called for each delivered message.
func (m *Merge[M]) newDebt(key Key) (d debt) {
	last := &m.recent[key%Key(len(m.recent))]
	d.isRepeated, *last = *last == key || m.phase >= joining && m.early.has(key), key
	return d
}

// takeLateCopy guesses whether a message is an overdue copy, or new and only equal. A repeat is better than a loss, so
// content that is known to repeat counts as new. The other guess can drop a message, so it is a gap.
func (m *Merge[M]) takeLateCopy(overdue *queue[debt], key Key, at time.Time) bool {
	c, ok := overdue.find(key)
	if !ok || overdue.get(c.last).value.isRepeated || c.first != c.last && !overdue.get(c.last).value.isEcho {
		return false
	}
	owed, _ := overdue.take(key)
	if !owed.value.isEcho {
		m.gap.addMessage(at, 0)
	}
	return true
}

// Published records a message that the client has published on one line, and must not receive. The server keeps it away
// only from the connection that has sent it.
func (m *Merge[M]) Published(key Key, onMain bool, now time.Time) {
	if onMain {
		m.oweSecond(key, debt{isEcho: true}, now)
	} else {
		*m.main.owes.add(key, 0, now) = debt{isEcho: true}
	}
}

// SetDoubt is called with true while the main line is in doubt, and with false afterwards. If the merge opens, SetDoubt
// calls deliver for each held message. The doubt may be false, so the merge opens only if the lines have had a message
// in common, and neither lacks one.
//
// After a long doubt the server may have to dial its routes again. So the merge then stays open for up to copyWait.
func (m *Merge[M]) SetDoubt(inDoubt bool, deliver func(*M)) {
	switch {
	case inDoubt && m.phase == inStep && !m.matchedAt.IsZero() && !m.hasLacked(&m.main) && !m.holdsOlderStart():
		hasDelivered := m.DeliverHeld(deliver)
		if hasDelivered {
			m.phase, m.openedAt = open, m.main.answers.Sent
		}
	case !inDoubt && m.phase == open && m.main.answers.Sent.After(m.openedAt) && !m.main.answers.DueBefore(copyWait).IsZero():
		m.phase = inStep
	}
}

// holdsOlderStart reports whether the main line has passed over a message from the start. The cluster may have learned of
// the subscription later there, and the message would come after newer ones.
func (m *Merge[M]) holdsOlderStart() bool {
	return m.held.first < m.passedBefore && m.held.hasBefore(m.subscribedAt.Add(Overlap))
}

// DeliverHeld calls deliver for each held message, unless a line lacks messages. It reports whether it did. If the lines
// are not in step, the main line must have ended.
func (m *Merge[M]) DeliverHeld(deliver func(*M)) bool {
	m.dropLateCopies(m.aliveAt().Add(-Overlap / 2))
	holdsBacklog := m.held.first < m.backlogBefore
	if holdsBacklog || m.mainLacks() || m.secondLacks() {
		return false
	}
	m.flush(deliver)
	return true
}

func (m *Merge[M]) flush(deliver func(*M)) {
	for m.held.len() > 0 {
		h := m.held.oldest()
		if m.admit(h.key, h.at) {
			deliver(&h.value)
		}
		m.held.take(h.key)
	}
}

// Promote makes the second line the main one, after the main line has ended. It calls deliver for each held message that
// cannot come after a newer one of its publisher. saved counts the delivered messages that the main line never brought.
func (m *Merge[M]) Promote(deliver func(*M), now time.Time) (saved int64) {
	m.dropLateCopies(m.aliveAt().Add(-Overlap / 2))
	if m.mainLacks() && m.hasGuessedSinceMatch() {
		m.gap.Add(Gap{From: m.guessedAt.Add(-Overlap), To: now})
	}
	newest, n := m.held.newestBefore(m.main.answers.DueBefore(Overlap / 2))
	isRouteBack := newest != nil && n < m.passedBefore && newest.at.Before(m.main.answers.DueBefore(Overlap+Overlap/2))
	switch {
	case m.mayLeave() && !isRouteBack: // the main line has only brought messages that came on other routes
		m.discardBefore(m.lostBefore)
	case m.mainLacks():
		m.discardPassed()
	}
	m.discard(m.backlogBefore, Overlap)
	owesEqual := m.second.owes.len() > 0 && m.second.owes.oldest().value.isRepeated
	if owesEqual || !m.repeatedAt.IsZero() && m.aliveAt().Sub(m.repeatedAt) < copyWait {
		m.gap.Add(Gap{From: m.deliveredAt.Add(-Overlap), To: now}) // a count of equal messages is a guess
	}
	m.flush(deliver)
	saved = m.countSaved()
	m.promotion.inFlight = m.unconfirmedStart(now)
	m.main, m.pair, m.promotion.at = line{owes: m.second.owes, overdue: m.overdueAfterPromotion()}, pair{}, now
	return saved
}

// unconfirmedStart returns the recent messages from before the second line's PONG. That line does not owe their copies, but its
// server may have had the subscription already. It omits content that repeats, and echoes, whose drop no gap would report.
func (m *Merge[M]) unconfirmedStart(now time.Time) (recent queue[debt]) {
	for n := m.early.first; n < m.early.next; n++ {
		e := m.early.get(n)
		isBeforePong := m.phase == expected || e.at.Before(m.subscribedAt)
		if e.isRemoved || e.value.isEcho || !isBeforePong || now.Sub(e.at) >= Overlap {
			continue
		}
		if equal, _ := m.early.find(e.key); equal.first == equal.last {
			*recent.add(e.key, 0, e.at) = e.value
		}
	}
	return recent
}

// countSaved leaves out the debts from an earlier Promote: a main line has delivered those messages.
func (m *Merge[M]) countSaved() (saved int64) {
	for _, q := range [...]*queue[debt]{&m.main.owes, &m.main.overdue} {
		for n := q.first; n < q.next; n++ {
			if e := q.get(n); !e.isRemoved && !e.value.isEcho && e.at.After(m.promotion.at) {
				saved++
			}
		}
	}
	return saved
}

// overdueAfterPromotion adds the copies that the main line has owed since an earlier Promote to those of the second line.
// They may still wait in a route from the failed server, and both lines may go to the same server.
func (m *Merge[M]) overdueAfterPromotion() (all queue[debt]) {
	for _, q := range [...]*queue[debt]{&m.main.overdue, &m.main.owes, &m.second.overdue} {
		for q.hasBefore(m.promotion.at) || q == &m.second.overdue && q.len() > 0 {
			e, _ := q.take(q.oldest().key)
			*all.add(e.key, 0, e.at) = e.value
		}
	}
	return all
}

// DropSecond forgets the second line, and discards the held messages. The main line still owes its copies.
func (m *Merge[M]) DropSecond() {
	if m.mainLacks() {
		m.discardBefore(m.held.next)
	}
	for m.held.len() > 0 {
		m.held.take(m.held.oldest().key)
	}
	m.pair, m.main.lackedAt = pair{}, time.Time{}
}

// TakeGap returns the messages that may have been missed since the last call.
func (m *Merge[M]) TakeGap(subject string) (g Gap) {
	g, m.gap, g.Subject = m.gap, Gap{}, subject
	return g
}

// IsIdle reports whether the merge would pass every message on: it is not needed any more.
func (m *Merge[M]) IsIdle() bool {
	return m.phase == alone && m.main.owes.len()+m.main.overdue.len()+m.promotion.inFlight.len() == 0
}

// isAtRest reports whether later comparisons would change nothing, until a message arrives or a doubt begins.
func (m *Merge[M]) isAtRest() bool {
	s := m.Standing()
	hasWork := s.MainOwes+s.SecondOwes+m.held.len() > 0 || s.MainBehind || s.SecondLacks || !m.gap.To.IsZero()
	isSettled := m.phase == expected || m.phase == inStep && (m.hasAgreed == s.HasMatched || s.MustStay)
	return isSettled && !hasWork && m.main.answers.Sent.Sub(m.deliveredAt) >= copyWait
}
