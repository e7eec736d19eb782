package merge

//vigil:pure

import "time"

const (
	// copyWait is the time in which a copy arrives on a line that answers. It is the length of a generation of counts.
	copyWait = 2 * time.Second
	// earlyWait is the same for messages from before the lines were in step. The main line may never have had those.
	earlyWait = time.Second
	// startLength is the time after Subscribed in which a message may be on only one line. A subscription can be as new
	// on the main line as on the second one, and the last such message still has to cross a route.
	startLength = 2 * Overlap
	// longLife is the number of generations for which an overdue copy is recognized: 2 minutes. nats-server closes a
	// stalled route sooner, and drops what it has queued there.
	longLife = 60
	// maxPrompt is the longest time for a PONG that counts as prompt.
	maxPrompt = time.Second
)

// Answers describes the PONGs of a line. The zero value is for a line without any.
type Answers struct {
	// Sent is when the last answered PING was sent. The line has brought all that its server had at that time.
	Sent time.Time
	// PromptSince is when the last late PONG arrived. The server was paused or overloaded then, so its routes may still
	// have had older messages.
	PromptSince time.Time
	// MinRTT is the shortest time that a PONG has taken.
	MinRTT time.Duration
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

// promptFor returns for how long after t the line has answered promptly.
func (a Answers) promptFor(t time.Time) time.Duration {
	if a.PromptSince.After(t) {
		t = a.PromptSince
	}
	return a.Sent.Sub(t)
}

// Standing is the result of comparing the lines.
type Standing struct {
	// SubscribedAt is when the second line confirmed the subscription, zero if it has not.
	SubscribedAt time.Time
	// InStep is true if the main line has delivered all messages from before the second line's start.
	InStep bool
	// OldestHeld is when the oldest held message arrived, zero without one.
	OldestHeld time.Time
	// MainBehind and SecondBehind are true if that line answers, but lacks messages that the other one brought at least
	// 2 s ago.
	MainBehind, SecondBehind bool
	// MainOwes and SecondOwes are the numbers of keys that are counted for each line.
	MainOwes, SecondOwes int
}

// IsComplete reports whether the second line has all messages that the main line has not delivered.
func (s Standing) IsComplete() bool { return s.InStep && !s.SecondBehind }

// Compare draws the conclusions from the latest PONGs of both lines. Call it a few times a second. The lines get in step
// only if the main line answers a PING that was sent at least Overlap after Standing.SubscribedAt.
func (m *Merge[M]) Compare(main, second Answers) Standing {
	if m.main.age(main, copyWait) {
		m.main.owes.age()
		m.main.echoes.age()
	}
	switch m.phase {
	case expected: // only the latest messages can have a copy
		if m.second.age(main, Overlap) {
			m.second.owes.age()
			m.second.echoes.age()
		}
	case joining:
		m.join(main)
	case inStep, open:
		m.discardStrays(main, Overlap)
		m.discardEarly(main, startLength)
		m.ageSecond(main, second)
		m.isStarting = m.isStarting && main.Sent.Sub(m.subscribedAt) < startLength
	}
	m.held.shrink()
	if m.held.isEmpty() {
		m.firstInStep = 0 // the numbers may begin again
	}
	m.mainIsBehind = !m.held.isEmpty() && main.promptFor(m.held.oldest().at) >= copyWait
	return m.Standing()
}

// Standing returns the result of the last Compare, with the present counts.
func (m *Merge[M]) Standing() Standing {
	s := Standing{
		SubscribedAt: m.subscribedAt, InStep: m.phase >= inStep, MainBehind: m.mainIsBehind, SecondBehind: m.secondIsBehind,
		MainOwes:   m.main.owes.len() + m.main.echoes.len(),
		SecondOwes: m.second.owes.len() + m.second.echoes.len() + len(m.strays.counts),
	}
	if !m.held.isEmpty() {
		s.OldestHeld = m.held.oldest().at
	}
	return s
}

// age reports whether the line's next generation begins: a has been prompt for the length of one.
func (l *line) age(a Answers, length time.Duration) bool {
	isDue := !l.agedAt.IsZero() && a.promptFor(l.agedAt) >= length
	if isDue || l.agedAt.IsZero() {
		l.agedAt = a.Sent
	}
	return isDue
}

// join decides whether the lines are in step. They are not while the main line lags: it may then still have to bring
// messages from before the second line's start.
func (m *Merge[M]) join(main Answers) {
	if main.Sent.Sub(m.subscribedAt) < Overlap {
		return
	}
	secondLags := m.discardStrays(main, Overlap/2) // more of these copies may follow
	m.discardEarly(main, copyWait)
	if secondLags || m.holdsFromBefore(main.Sent.Add(-Overlap/2)) {
		return
	}
	m.second.owes.age() // the old generation is empty since Subscribed
	m.phase, m.firstInStep, m.second.agedAt = inStep, m.held.next, main.Sent
}

// discardEarly discards overdue held messages, if they have all arrived within a time after the subscription. A new line
// may begin with messages that the main line never had, or has delivered before Expect. If later messages are overdue as
// well, the main line is behind. A message from before Expect that arrives later than that makes it seem behind, too.
func (m *Merge[M]) discardEarly(main Answers, within time.Duration) {
	overdue, end := main.Sent.Add(-Overlap/2), m.subscribedAt.Add(within)
	if !m.holdsFromBefore(overdue) || !m.holdsFromBefore(end) {
		return
	}
	newest := m.held.newestBefore(overdue)
	if !newest.Before(end) || main.promptFor(newest) < earlyWait {
		return
	}
	for m.holdsFromBefore(overdue) {
		m.held.remove(m.held.oldest().key)
	}
}

// holdsFromBefore reports whether a held message has arrived before t.
func (m *Merge[M]) holdsFromBefore(t time.Time) bool {
	return !m.held.isEmpty() && m.held.oldest().at.Before(t)
}

// discardStrays discards held messages that are late copies: they are among the strays, and the main line has not
// brought them again within the time wait. It reports whether there were any.
func (m *Merge[M]) discardStrays(main Answers, wait time.Duration) (hasDiscarded bool) {
	for !m.held.isEmpty() && main.promptFor(m.held.oldest().at) >= wait {
		key := m.held.oldest().key
		if !m.strays.take(key) {
			break
		}
		arrived, _ := m.held.remove(key)
		m.paired(key, arrived)
		hasDiscarded = true
	}
	return hasDiscarded
}

// ageSecond decides whether the second line is behind. Both lines must have answered: a paused main server does not
// pass on the messages of its own publishers.
func (m *Merge[M]) ageSecond(main, second Answers) {
	if main.promptFor(m.second.agedAt) < copyWait || !m.second.age(second, copyWait) {
		return
	}
	overdue := m.second.owes.age()
	m.secondIsBehind = false
	for key, c := range overdue {
		isExcused := m.strays.excuse(key, c.messages())
		m.secondIsBehind = m.secondIsBehind || !isExcused && c&repeated == 0
	}
	m.strays.age()
	m.strays.add(overdue)
	m.strays.add(m.second.echoes.age())
}
