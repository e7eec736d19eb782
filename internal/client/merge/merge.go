package merge

//vigil:pure

import "time"

const (
	// Overlap is the time in which a new subscription reaches all servers of a cluster.
	Overlap = 250 * time.Millisecond
	// MaxHeld is the limit of the held messages in bytes, and MaxCounts that of the counted keys. Both are for all
	// merges of a client together. Past a limit, the caller must close the line that is behind.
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

// line has the copies that will arrive on one line, and must not be delivered.
type line struct {
	owes   ledger    // of messages that the other line has delivered
	echoes ledger    // of messages that the client has published on the other line: see Published
	agedAt time.Time // when the young generations began
}

// isCopy reports whether the line was expected to bring a message, and removes its count.
func (l *line) isCopy(key Key, s *strays) bool { return l.owes.take(key, s) || l.echoes.take(key, s) }

// Merge merges the two lines of one subscription. M is a held message. A Merge is not safe for concurrent use.
type Merge[M any] struct {
	phase        phase
	main, second line
	held         heldQueue[M]
	strays       strays

	subscribedAt   time.Time // when the second line confirmed the subscription
	firstInStep    uint64    // held messages with a lower number have arrived before the lines were in step
	isStarting     bool      // the main line may still bring messages that the second one never had
	mainIsBehind   bool
	secondIsBehind bool
}

// New returns a merge without a second line. It counts its held messages in memory.
func New[M any](memory *Memory) *Merge[M] {
	return &Merge[M]{held: heldQueue[M]{memory: memory}}
}

// Expect prepares for a second line. Call it as early as possible before the SUB: from now on, the merge recognizes the
// copies of delivered messages that the new line may still bring.
func (m *Merge[M]) Expect() {
	if m.phase == alone {
		m.phase = expected
	}
}

// Subscribed is called when the second server has confirmed the subscription.
func (m *Merge[M]) Subscribed(now time.Time) {
	if m.phase != expected {
		return
	}
	for range 2 {
		m.strays.add(m.second.owes.age())
	}
	m.phase, m.subscribedAt, m.isStarting = joining, now, true
}

// FromMain handles a message of the main line, and reports whether to deliver it.
func (m *Merge[M]) FromMain(key Key) (deliver bool) {
	if m.main.isCopy(key, &m.strays) {
		return false
	}
	if m.phase == alone {
		return true
	}
	m.strays.renew(key, m.isStarting)
	if arrived, wasHeld := m.held.remove(key); wasHeld {
		m.paired(key, arrived)
	} else {
		m.second.owes.add(key)
	}
	return true
}

// paired is called when a message of the second line is treated as a copy. At the start, it may be an earlier message that
// is only equal. The real copy is then one too many.
func (m *Merge[M]) paired(key Key, arrived time.Time) {
	if m.phase == expected || arrived.Sub(m.subscribedAt) < startLength {
		m.strays.addOne(key)
	}
}

// FromSecond handles a message of the second line, and reports whether to deliver it. If hold is not nil, the caller
// must store the message there. It may reuse the memory of the value that it finds there. size is the memory that the
// message needs.
func (m *Merge[M]) FromSecond(key Key, size int, now time.Time) (deliver bool, hold *M) {
	switch {
	case m.phase == alone:
		return false, nil
	case m.phase == expected && m.second.echoes.take(key, &m.strays),
		m.phase != expected && m.second.isCopy(key, &m.strays): // what it owes earlier may never come: see Subscribed
		m.paired(key, now)
		return false, nil
	case m.phase == open:
		m.main.owes.add(key)
		return true, nil
	}
	return false, m.held.add(key, size, now)
}

// Published records a message that the client has published on one line, and must not receive. The server keeps it away
// only from the connection that has sent it.
func (m *Merge[M]) Published(key Key, onMain bool) {
	switch {
	case !onMain:
		m.main.echoes.add(key)
	case m.phase != alone:
		m.second.echoes.add(key)
		m.strays.renew(key, m.isStarting)
	}
}

// SetDoubt is called with true while the main line is in doubt, and with false afterwards. If the merge opens, SetDoubt
// calls deliver for each held message. It reports whether the merge is open.
//
// The merge does not open while a line is behind. That line would bring its copies after their counts were forgotten.
func (m *Merge[M]) SetDoubt(inDoubt bool, deliver func(*M)) (isOpen bool) {
	switch {
	case inDoubt && m.phase == inStep && !m.mainIsBehind && !m.secondIsBehind:
		m.DeliverHeld(deliver)
		m.phase = open
	case !inDoubt && m.phase == open:
		m.phase = inStep
	}
	return m.phase == open
}

// DeliverHeld calls deliver for each held message. If the lines are not in step, the main line must have ended.
func (m *Merge[M]) DeliverHeld(deliver func(*M)) {
	for !m.held.isEmpty() {
		h := m.held.oldest()
		isFromStart := m.phase < inStep || m.held.first < m.firstInStep
		isOldCopy := isFromStart && m.strays.take(h.key)
		if !isOldCopy {
			deliver(&h.message)
			m.main.owes.add(h.key)
		}
		m.held.remove(h.key)
	}
}

// Promote makes the second line the main one, after the main line has ended. It calls deliver for each held message.
func (m *Merge[M]) Promote(deliver func(*M)) {
	m.DeliverHeld(deliver)
	m.main = line{owes: m.second.owes, echoes: m.second.echoes}
	m.DropSecond()
}

// DropSecond forgets the second line, and discards the held messages. The main line still owes its copies.
func (m *Merge[M]) DropSecond() {
	m.held.clear()
	*m = Merge[M]{main: m.main, held: m.held}
}

// IsIdle reports whether the merge would pass every message on: it is not needed any more.
func (m *Merge[M]) IsIdle() bool {
	return m.phase == alone && m.main.owes.len()+m.main.echoes.len() == 0
}
