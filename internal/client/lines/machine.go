package lines

//vigil:pure

import (
	"time"

	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/moment"
)

const (
	// settleTime is the time for two lines to get in step, and for which a spare line stays after
	// its last use. It does not depend on the heartbeat: a fast heartbeat must not hurry a login.
	settleTime = 2 * time.Second
	// minLasting separates lasting connections from short-lived ones, whose server may end every
	// connection at once.
	minLasting = 2 * settleTime
	// MaxSearch is how long a host that does not adopt keeps a stale line if no server answers.
	// With the default heartbeat, its client library learns of the loss within 10 s, calls the
	// program's handlers, and buffers messages. A PausedWait that the user has set can extend it.
	MaxSearch = 4 * settleTime
	// maxLeaving limits the wait for the last PONG, since published messages are queued meanwhile.
	maxLeaving = 10 * settleTime
	// ProbeLife is how long a probe counts. Servers soon close connections on which no client logs
	// in.
	ProbeLife = settleTime / 2
)

// Config describes the abilities of a host.
type Config struct {
	// Adopts is set if the spare line can become the own line. Such a host knows all subscriptions.
	// Otherwise a client library dials again when the own line has ended, and a probe shows before
	// that a server answers.
	Adopts       bool
	GiveUpAfter  time.Duration // the longest outage; 0 for no limit
	LeaveTimeout time.Duration // the longest time without progress after Left
}

// Machine decides about the lines of one host. It is not safe for concurrent use.
type Machine struct {
	cfg        Config
	own        ownLine
	spare      spareLine
	probe      probe
	need       need
	search     searchState
	merges     merges
	outage     outage
	silent     liveness.SilentServers // by ID: a new process has new routes
	shortLived int                    // how many own lines in a row have ended within minLasting

	// The state of the present Step.
	now     time.Time
	next    time.Time
	facts   Facts
	actions []Action
}

// New returns a machine without lines.
func New(cfg Config) *Machine { return &Machine{cfg: cfg} }

// Step records an event, and returns the actions, in order. Send a Tick at next, unless that is
// zero.
func (m *Machine) Step(now time.Time, e Event) (actions []Action, next time.Time) {
	m.now = now
	m.next = time.Time{}
	m.facts = e.Facts
	m.actions = nil
	m.record(e)
	m.dropUselessSpare()
	if e.Kind == Compared && !m.merges.isOutdated && m.spare.isOpen() {
		m.judge()
	}
	switch {
	case !m.cfg.Adopts || m.own.state == open:
		scope := m.provideSpare()
		m.askEarly()
		m.compare(scope)
		m.endOwn()
	case m.own.state == absent:
		m.replaceOwn()
	}
	return m.actions, m.next
}

// IsReplacing reports whether the own line is lost, or the host has begun to leave it.
func (m *Machine) IsReplacing() bool {
	return m.own.state != open || m.isLost() || m.mustMove()
}

func (m *Machine) record(e Event) {
	if m.own.state == open && m.now.Sub(m.own.since) >= minLasting {
		m.shortLived = 0
	}
	switch e.Kind {
	case Opened:
		m.recordOpened(e)
	case Stale:
		m.recordStale(e)
	case Alive:
		m.recordAlive()
	case Ended:
		m.recordEnded(e)
	case Found:
		m.recordFound(e)
	case Compared:
		m.merges.record(e, m.now)
	case Rechecked:
		m.recordRechecked(e)
	case Left:
		m.own.leaving = leaving{
			began:     m.now,
			checkedAt: m.now,
			exchanged: m.facts.Exchanged,
			hadAll:    m.merges.summary.HasAll(),
		}
	}
	if m.facts.Lines[merge.Own].Server.InLameDuck {
		m.own.lameDuckSince = moment.First(m.own.lameDuckSince, m.now)
	}
}

func (m *Machine) do(a Action) { m.actions = append(m.actions, a) }

// dueOrWake reports whether t is set and has come. If it will come, the Step asks for a Tick. So
// each rule that has depended on the time runs again when its result can change.
func (m *Machine) dueOrWake(t time.Time) bool {
	m.wakeAt(t)
	return moment.IsDue(t, m.now)
}

func (m *Machine) wakeAt(t time.Time) {
	if t.After(m.now) {
		m.next = moment.First(m.next, t)
	}
}
