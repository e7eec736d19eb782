package merge

//vigil:pure

import (
	"time"

	"vigil/internal/base/moment"
	"vigil/internal/failover/liveness"
)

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
	// flowPause is the time without a message after which a flow counts as ended.
	flowPause = time.Second
)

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
func (m *Merge[M]) Compare(main, second liveness.Answers) Standing {
	m.main.answers, m.second.answers = main, second
	for m.main.owes.hasBefore(main.DueBefore(copyWait)) {
		owed, _ := m.main.owes.take(m.main.owes.oldest().key)
		*m.main.overdue.add(owed.key, 0, owed.at) = owed.value
	}
	if main.Sent.Sub(m.promotion.at) >= Overlap {
		m.promotion.inFlight = queue[debt]{}
	}
	for m.phase == expected && m.early.hasBefore(main.DueBefore(startLength)) { // only the latest can have a copy
		m.early.take(m.early.oldest().key)
	}
	if m.phase >= joining {
		m.ageSecond()
		m.dropLateCopies(main.DueBefore(Overlap / 2))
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
	s := Standing{
		SubscribedAt: m.subscribedAt, InStep: m.phase >= inStep, HasMatched: !m.matchedAt.IsZero(),
		MayLeave: m.mayLeave(), MustStay: m.missing.count > 0,
		MainBehind: !m.behindSince.IsZero() || m.hasLacked(&m.main), SecondBehind: m.isSecondBehind(),
		SecondLacks: m.secondLacks(), NeedsSecondPong: m.phase >= joining && m.second.owes.hasBefore(m.aliveAt().Add(-Overlap)),
		MainOwes: m.main.owes.len() + m.main.overdue.len(), SecondOwes: m.second.owes.len() + m.second.overdue.len() + m.early.len() + m.discarded.len(),
	}
	if m.held.len() > 0 {
		s.OldestHeld = m.held.oldest().at
	}
	return s
}

// aliveAt returns the last time at which the main server is known to have worked.
func (m *Merge[M]) aliveAt() time.Time { return moment.Max(m.main.answers.Sent, m.deliveredAt) }

func (m *Merge[M]) isStart(t time.Time) bool { return m.startEnd.IsZero() || !t.After(m.startEnd) }

// hasLacked reports whether l has lacked a message recently, or the lines have had none in common since then.
func (m *Merge[M]) hasLacked(l *line) bool {
	return !l.lackedAt.IsZero() && (!m.matchedAt.After(l.lackedAt) || l.answers.Sent.Sub(l.lackedAt) < 2*copyWait)
}

func (m *Merge[M]) mainLacks() bool { return m.holdsOverdue() || m.hasLacked(&m.main) && !m.hasAgreed }

// isSecondBehind reports whether the second line has lacked a message for copyWait. The copy of a repeated message is late
// much sooner, even in a short pause of the server.
func (m *Merge[M]) isSecondBehind() bool {
	return m.lacksLateCopy() && m.second.answers.Sent.Sub(m.missing.since) >= copyWait
}

func (m *Merge[M]) lacksLateCopy() bool {
	return m.missing.count > 0 && m.missing.late > 0 && m.hasLacked(&m.second)
}

// holdsOverdue reports whether the main line is more than Overlap late with a held message.
func (m *Merge[M]) holdsOverdue() bool {
	return m.held.hasBefore(moment.Max(m.main.answers.Sent, m.matchedAt).Add(-Overlap))
}

// secondLacks excuses the main server's last moments: it does not pass on the messages of its own publishers any more.
func (m *Merge[M]) secondLacks() bool {
	owed := m.owedBefore(moment.Min(m.aliveAt().Add(-Overlap), m.second.answers.DueBefore(Overlap)))
	return owed != nil && !m.early.has(owed.key) || m.missing.count > 0 && m.hasLacked(&m.second)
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
	h, _ := m.held.newestBefore(m.main.answers.DueBefore(2 * Overlap))
	return h != nil && h.at.Sub(m.held.oldest().at) >= MaxBehind && m.hasAgreed && m.missing.count == 0 && !m.secondLacks()
}

// join decides whether the lines are in step, and whether they have agreed.
func (m *Merge[M]) join() {
	main := m.main.answers
	hasReadRoutes := !main.DueBefore(Overlap).IsZero() || !m.matchedAt.IsZero() // after a pause, PONGs come first
	if main.Sent.Sub(m.subscribedAt) < Overlap || !hasReadRoutes {
		return
	}
	if m.startEnd.IsZero() {
		backlogEnd := moment.Max(m.deliveredAt, main.Arrived.Add(Overlap)) // a pause may have lasted until the last PONG
		m.startEnd = moment.Max(m.subscribedAt.Add(startLength), backlogEnd)
	}
	if m.hasAgreed || m.held.hasBefore(main.Sent.Add(-Overlap/2)) || m.mainLacks() || m.secondLacks() {
		return
	}
	if m.phase >= inStep {
		m.hasAgreed = !m.matchedAt.IsZero() && m.missing.count == 0
		return
	}
	due := main.Sent.Add(-Overlap/2 - m.second.answers.MinRTT)
	owed := m.owedBefore(due)
	mayLack := owed != nil && !owed.value.isRepeated && due.Sub(owed.at) < Overlap && main.Sent.Sub(m.startEnd) < copyWait
	hasBroughtNothing := m.matchedAt.IsZero() && m.deliveredAt.After(m.subscribedAt) && (main.Sent.Sub(m.deliveredAt) < flowPause || !m.isStart(m.deliveredAt))
	if mayLack || hasBroughtNothing {
		return
	}
	m.phase, m.startEnd = inStep, moment.Max(m.startEnd, m.aliveAt())
	for n := m.second.owes.first; n < m.second.owes.next; n++ { // the count of equal messages begins here
		if e := m.second.owes.get(n); !e.isRemoved && e.value.isRepeated {
			m.second.owes.take(e.key)
			*m.second.overdue.add(e.key, 0, e.at) = e.value
		}
	}
}
