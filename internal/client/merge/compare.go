package merge

//vigil:pure

import "time"

const (
	// copyWait is the time in which a copy arrives on a line that answers.
	copyWait = 2 * time.Second
	// startLength is the time after Subscribed in which a message may be on only one line. A subscription can be as new
	// on the main line as on the second one, and the last such message still has to cross a route.
	startLength = 2 * Overlap
	// MaxBehind is how long the main line must lack messages before the client leaves its server.
	MaxBehind = 10 * time.Second
	// routeLife is how long an overdue copy may still come. nats-server closes a stalled route sooner.
	routeLife = 2 * time.Minute
	// maxPrompt is the longest time for a PONG that counts as prompt.
	maxPrompt = time.Second
)

// Answers describes the PONGs of a line. The zero value is for a line without any.
type Answers struct {
	Sent        time.Time     // of the last answered PING; the line has brought all that its server had at that time
	PromptSince time.Time     // when the last late PONG arrived; the server's routes may still have had older messages
	MinRTT      time.Duration // the shortest time that a PONG has taken
}

// Add records the PONG for a PING that was sent at the time sent.
func (a *Answers) Add(sent, now time.Time) {
	rtt := now.Sub(sent)
	if a.Sent.IsZero() || rtt < a.MinRTT {
		a.MinRTT = rtt
	}
	if rtt > a.MinRTT+maxPrompt {
		a.PromptSince = now
	}
	a.Sent = sent
}

// dueBefore returns the time before which each message has had the time wait to arrive on the line, or the zero time.
func (a Answers) dueBefore(wait time.Duration) time.Time {
	if t := a.Sent.Add(time.Nanosecond - wait); t.After(a.PromptSince) {
		return t
	}
	return time.Time{}
}

// Standing is the result of comparing the lines.
type Standing struct {
	SubscribedAt time.Time // when the second line confirmed the subscription, zero if it has not
	OldestHeld   time.Time // when the oldest held message arrived, zero without one

	InStep                   bool
	HasMatched               bool // the lines have had a message in common
	MainBehind, SecondBehind bool
	SecondLacks              bool // it is behind, or will be if the copies do not come soon
	NeedsSecondPong          bool // only a PONG of the second line can show whether it lacks messages
	MayLeave                 bool // the lines are one flow, and the main one has lacked messages for MaxBehind
	MustStay                 bool // the main line has brought messages that the second one never had
	MainOwes, SecondOwes     int  // the places that the copies need
}

// IsComplete reports whether the second line has all messages that the main line has not delivered.
func (s Standing) IsComplete() bool { return s.InStep && !s.SecondLacks }

// Compare draws the conclusions from the latest PONGs of both lines. Call it a few times a second. The lines get in step
// only if the main line answers a PING that was sent at least Overlap after Standing.SubscribedAt.
func (m *Merge[M]) Compare(main, second Answers) Standing {
	m.main.answers, m.second.answers = main, second
	for m.main.owes.hasBefore(main.dueBefore(copyWait)) {
		owed, _ := m.main.owes.take(m.main.owes.oldest().key)
		*m.main.overdue.add(owed.key, 0, owed.at) = owed.value
	}
	for m.phase == expected && m.early.hasBefore(main.dueBefore(startLength)) { // only the latest can have a copy
		m.early.take(m.early.oldest().key)
	}
	if m.phase >= joining {
		m.ageSecond()
		m.dropLateCopies(main.dueBefore(Overlap / 2))
		m.discardHeld()
		m.join()
	}
	for _, q := range [...]*queue[debt]{&m.main.overdue, &m.second.overdue, &m.early, &m.discarded} {
		for q.hasBefore(main.Sent.Add(-routeLife)) {
			// Equal messages take each other's places, so a copy from the start shows only when their flow ends.
			e, _ := q.take(q.oldest().key)
			if q == &m.early && e.value.isRepeated && main.Sent.Sub(m.repeatedAt) < copyWait {
				*q.add(e.key, 0, main.Sent) = debt{isRepeated: true}
			}
		}
		q.shrink()
	}
	if main.Sent.Sub(m.deliveredAt) >= copyWait {
		m.main.owes.shrink()
		m.second.owes.shrink()
	}
	m.held.shrink()
	return m.Standing()
}

// Standing returns the result of the last Compare, with the present counts.
func (m *Merge[M]) Standing() Standing {
	isLongOverdue := m.second.overdue.len() == 0 || m.second.overdue.hasBefore(m.second.answers.Sent.Add(time.Nanosecond-copyWait))
	s := Standing{
		SubscribedAt: m.subscribedAt, InStep: m.phase >= inStep, HasMatched: !m.matchedAt.IsZero(),
		MayLeave: m.mayLeave(), MustStay: m.missing > 0,
		MainBehind: !m.behindSince.IsZero() || m.hasLacked(&m.main), SecondBehind: m.missing > 0 && m.hasLacked(&m.second) && isLongOverdue,
		SecondLacks: m.secondLacks(), NeedsSecondPong: m.phase >= joining && m.second.owes.hasBefore(m.aliveAt().Add(-Overlap)),
		MainOwes: m.main.owes.len() + m.main.overdue.len(), SecondOwes: m.second.owes.len() + m.second.overdue.len() + m.early.len() + m.discarded.len(),
	}
	if m.held.len() > 0 {
		s.OldestHeld = m.held.oldest().at
	}
	return s
}

// aliveAt returns the last time at which the main server is known to have worked.
func (m *Merge[M]) aliveAt() time.Time { return later(m.main.answers.Sent, m.deliveredAt) }

func (m *Merge[M]) isStart(t time.Time) bool { return m.startEnd.IsZero() || !t.After(m.startEnd) }

// hasLacked reports whether l has lacked a message recently, or the lines have had none in common since then.
func (m *Merge[M]) hasLacked(l *line) bool {
	return !l.lackedAt.IsZero() && (!m.matchedAt.After(l.lackedAt) || l.answers.Sent.Sub(l.lackedAt) < 2*copyWait)
}

func (m *Merge[M]) mainLacks() bool {
	return m.held.hasBefore(later(m.main.answers.Sent, m.matchedAt).Add(-Overlap)) || m.hasLacked(&m.main) && !m.hasAgreed
}

// secondLacks excuses the main server's last moments: it does not pass on the messages of its own publishers any more.
func (m *Merge[M]) secondLacks() bool {
	owed := m.owedBefore(earlier(m.aliveAt().Add(-Overlap), m.second.answers.dueBefore(Overlap)))
	return owed != nil && !m.early.has(owed.key) || m.missing > 0 && m.hasLacked(&m.second)
}

// owedBefore returns the second line's newest debt from before t, or nil. Echoes do not count: they may be refused.
func (m *Merge[M]) owedBefore(t time.Time) *entry[debt] {
	for q, n := &m.second.owes, m.second.owes.next; q.hasBefore(t) && n > q.first; n-- {
		if e := q.get(n - 1); !e.isRemoved && !e.value.isEcho && e.at.Before(t) {
			return e
		}
	}
	return nil
}

// mayLeave needs a held message from MaxBehind after the oldest: one foreign message must not move a client.
func (m *Merge[M]) mayLeave() bool {
	h, _ := m.held.newestBefore(m.main.answers.dueBefore(2 * Overlap))
	return h != nil && h.at.Sub(m.held.oldest().at) >= MaxBehind && m.hasAgreed && m.missing == 0 && !m.secondLacks()
}

// join decides whether the lines are in step, and whether they have agreed.
func (m *Merge[M]) join() {
	main := m.main.answers
	hasReadRoutes := !main.dueBefore(Overlap).IsZero() || !m.matchedAt.IsZero() // after a pause, PONGs come first
	if main.Sent.Sub(m.subscribedAt) < Overlap || !hasReadRoutes {
		return
	}
	if m.startEnd.IsZero() { // the main line has brought its backlog
		m.startEnd = later(m.subscribedAt.Add(startLength), m.deliveredAt)
	}
	if m.hasAgreed || m.held.hasBefore(main.Sent.Add(-Overlap/2)) || m.mainLacks() || m.secondLacks() {
		return
	}
	if m.phase >= inStep {
		m.hasAgreed = !m.matchedAt.IsZero() && m.missing == 0
		return
	}
	due := main.Sent.Add(-Overlap/2 - m.second.answers.MinRTT)
	owed := m.owedBefore(due)
	mayLack := owed != nil && !owed.value.isRepeated && due.Sub(owed.at) < Overlap && main.Sent.Sub(m.startEnd) < copyWait
	hasBroughtNothing := m.matchedAt.IsZero() && m.deliveredAt.After(m.subscribedAt) && (main.Sent.Sub(m.deliveredAt) < maxPrompt || !m.isStart(m.deliveredAt))
	if mayLack || hasBroughtNothing {
		return
	}
	m.phase, m.startEnd = inStep, later(m.startEnd, m.aliveAt())
	for n := m.second.owes.first; n < m.second.owes.next; n++ { // the count of equal messages begins here
		if e := m.second.owes.get(n); !e.isRemoved && e.value.isRepeated {
			m.second.owes.take(e.key)
			*m.second.overdue.add(e.key, 0, e.at) = e.value
		}
	}
}

// ageSecond stops waiting for overdue copies. Both lines must have answered: a paused main server does not pass on the
// messages of its own publishers. A repeated message has less time, since later ones would pay its debt, and be dropped.
func (m *Merge[M]) ageSecond() {
	for owes := &m.second.owes; owes.len() > 0; {
		wait, e := copyWait, owes.oldest()
		if e.value.isRepeated {
			wait = Overlap
		}
		if !e.at.Before(earlier(m.main.answers.dueBefore(wait), m.second.answers.dueBefore(wait))) {
			return
		}
		for e, _ = owes.take(e.key); e != nil; e, _ = owes.take(e.key) {
			*m.second.overdue.add(e.key, 0, e.at) = e.value
			discarded, _ := m.discarded.take(e.key)
			switch {
			case e.value.isEcho, discarded != nil:
			case m.allowedMissing > 0 && m.early.has(e.key):
				m.allowedMissing--
			default:
				m.missing, m.second.lackedAt = m.missing+1, e.at
			}
		}
	}
}

// dropLateCopies drops held messages from before due that the second line has owed. They are not new messages with equal
// content, because the main line would have brought those, too.
func (m *Merge[M]) dropLateCopies(due time.Time) {
	for before := -1; m.held.hasBefore(due) && m.held.len() != before; {
		before = m.held.len()
		key, at := m.held.oldest().key, m.held.oldest().at
		// While equal messages flow, a stalled route to the main server is more likely than a copy from the start.
		c, _ := m.held.find(key)
		early, isEarly := m.early.find(key)
		hasEnded := m.held.get(c.last).at.Before(due.Add(-maxPrompt))
		isEarly = isEarly && (hasEnded || m.isStart(at.Add(-Overlap)) || m.early.get(early.first).value.isEcho)
		for m.held.has(key) && (m.second.overdue.has(key) || isEarly && m.early.has(key)) {
			owed, _ := m.second.overdue.take(key)
			switch {
			case owed != nil && m.missing > 0:
				m.missing--
			case owed != nil:
				m.allowedMissing++
			case hasEnded:
				e, _ := m.early.take(key)
				if !e.value.isEcho && at.Sub(m.subscribedAt) >= copyWait {
					m.gap.addMessage(at, 0)
				}
			}
			m.held.take(key)
			if !m.guessedAt.After(m.matchedAt) {
				m.guessedAt = at
			}
		}
	}
}

// discardHeld discards the held messages that the main line will not bring. They are lost to it if it has brought all
// later ones for a while: a route that was only stalled would have held some of those back, too.
func (m *Merge[M]) discardHeld() {
	main := m.main.answers
	if h, n := m.held.newestBefore(earlier(m.subscribedAt.Add(startLength), main.dueBefore(maxPrompt))); h != nil && (n < m.passedBefore || n+1 == m.held.next) {
		m.discardBefore(n + 1)
	}
	if h, n := m.held.newestBefore(main.dueBefore(Overlap / 2)); h != nil {
		if earlier(m.matchedAt, main.dueBefore(Overlap/2)).Sub(h.at) > Overlap {
			m.lostBefore = n + 1
		}
		maxHold := MaxBehind
		if m.hasAgreed && m.missing == 0 { // the client may still change to the second line
			maxHold = routeLife
		}
		isPassedOver := n < m.passedBefore && h.at.Before(main.dueBefore(copyWait))
		if isPassedOver || !m.behindSince.IsZero() && main.Sent.Sub(m.behindSince) >= maxHold {
			m.discardBefore(n + 1)
		}
	}
	if !m.held.hasBefore(main.dueBefore(copyWait)) {
		m.behindSince = time.Time{}
	} else if m.behindSince.IsZero() {
		m.behindSince = m.held.oldest().at
	}
}

// discardBefore discards the held messages before a number, as a gap. But a new line may begin with messages that are
// older than the subscription, or were delivered before Expect.
func (m *Merge[M]) discardBefore(n uint64) {
	for m.held.first < n {
		h, _ := m.held.take(m.held.oldest().key)
		m.discarded.add(h.key, 0, h.at)
		if h.at.Sub(m.subscribedAt) >= startLength {
			m.main.lackedAt = h.at
		} else if !m.hasAgreed {
			continue
		}
		m.gap.addMessage(h.at, 1)
	}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
