package lines

//vigil:pure

import (
	"time"

	"vigil/connection"
	"vigil/internal/base/moment"
	"vigil/internal/failover"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
	"vigil/internal/failover/search"
)

const (
	// settleTime is the time for two lines to get in step, and for which a spare line stays after
	// its last use. It does not depend on the heartbeat: a fast heartbeat must not hurry a login.
	settleTime = 2 * time.Second
	// minLasting separates lasting connections from short-lived ones, whose server may end every
	// connection at once.
	minLasting = 2 * settleTime
	// MaxSearch limits a wait for a server that holds up the program, and a single attempt.
	MaxSearch = 4 * settleTime
	// maxLeaving limits the wait for the last PONG, since published messages are queued meanwhile.
	maxLeaving = 10 * settleTime
	// CandidateLife is how long a candidate counts. Servers soon close connections on which no client
	// logs in.
	CandidateLife = settleTime / 2
)

// Config describes the abilities of a driver.
type Config struct {
	// Adopts is set if the spare line can become the own line. Such a driver knows all subscriptions.
	// Otherwise a client library dials again when the own line has ended, and a candidate shows before
	// that a server answers.
	Adopts       bool
	GiveUpAfter  time.Duration // the longest outage; 0 for no limit
	LeaveTimeout time.Duration // the longest time without progress after Left
}

// Machine decides about the lines of one driver. It is not safe for concurrent use.
type Machine struct {
	cfg        Config
	own        ownLine
	spare      spareLine
	candidate  candidate
	need       need
	search     searchState
	merges     merges
	outage     outageState
	silent     liveness.SilentServers // by ID: a new process has new routes
	shortLived int                    // how many own lines in a row have ended within minLasting

	// The state of the present Step.
	now     time.Time
	next    time.Time
	facts   DriverFacts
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

// IsReplacing reports whether the own line is lost, or the driver has begun to leave it.
func (m *Machine) IsReplacing() bool {
	return m.own.state != open || m.isLost() || m.mustMove()
}

// EventKind is the reason for a Step.
type EventKind uint8

const (
	Tick      EventKind = iota // time has passed, or a fact has changed
	Opened                     // the own line is in use: its server has confirmed the subscriptions
	Stale                      // the own line's detector has found Loss
	Alive                      // the stale line works again
	Ended                      // the own line has ended with Loss, or Promote has failed
	Found                      // the search has a result: the spare line, or a candidate
	Compared                   // the result of Compare
	Left                       // the driver has sent the UNSUBs for Leave
	Rechecked                  // a server has answered a Recheck
)

// Event is the input of a Step. The driver must not pass events of a connection or a search that
// has ended.
type Event struct {
	Kind  EventKind
	Facts DriverFacts // with every event, so that no decision uses old ones

	Loss     *connection.Loss // Stale, Ended; Rechecked: that of the Recheck
	DeafFrom time.Time        // Stale, Ended: from when the line may have missed messages
	Gap      merge.Gap        // Opened or Ended after Promote: the result of merge.Set.Promote
	At       time.Time        // Opened, Found: when the server answered

	Server Server // Found, for a candidate; Rechecked
	// Found, without a Search: only this server reaches JetStream, so the driver must move there.
	CutOffSince time.Time

	Summary   merge.Summary // Compared
	IsWaiting bool          // Compared: as merge.Protection.IsWaiting
}

// DriverFacts describes a driver's lines and subscriptions at one moment.
type DriverFacts struct {
	Lines [2]Line // by merge.Side; ignored for a line that does not exist

	// The driver has such subscriptions, and may have a second server for them.
	NeedsSpareAlways  bool
	NeedsSpareOnDoubt bool
	// Since the last comparison began:
	HasSubscriptionChanged bool // a subscription has changed or woken
	IsFull                 bool // the held messages have passed their limit
	// Published messages wait until the move ends, or the spare line does.
	IsPublishingPaused bool

	// While the own line is stale.
	RecheckWait   time.Duration // how long to wait for a Recheck; 0 if the driver cannot make one
	IsEnding      bool          // the driver would not connect again
	IsIdle        bool          // it carries no subscription, no open request and no unconfirmed message
	HasLiveSubs   bool          // as in liveness.Holder
	HasUnreadData bool          // its reader is about to read a sign of life

	// The Runner sets these, while the own line is stale.
	TCP            connection.TCPEvidence
	IsRecovering   bool                // data has arrived, so that Alive is about to follow
	HasOnlyOldData bool                // as liveness.Socket.HasOnlyOldData
	PausedWait     failover.PausedWait // for the path of that line
	NeedsDials     bool                // as liveness.Socket.NeedsDials
	AcceptedAt     time.Time           // as liveness.DialLog.AcceptedAt
	IsOrphaned     bool                // as liveness.DialLog.IsOrphaned
	NeedsQueued    bool                // as liveness.Holder.NeedsQueued

	// While the driver is leaving the own line.
	Exchanged int64 // grows when a message arrives or is confirmed
	IsBusy    bool  // the reader handles data, or an upload makes progress
}

// Line describes a connection at one moment.
type Line struct {
	Server    Server
	Doubt     liveness.Doubt
	Answered  time.Time // as liveness.Answers.Sent
	HasFailed bool      // only for the spare line: it is stale, or has ended
	MayRevive bool      // with HasFailed: it is only stale, so its queued messages may still arrive
}

// Server describes the server of a connection.
type Server struct {
	liveness.ServerID
	Cluster    string
	InLameDuck bool // only a driver that adopts sets it: the others wait for the server's close
}

// IsPeerOf reports whether s and other are different servers of one cluster. Only such servers have
// the same messages. The address does not show that: a load balancer has one for all servers.
func (s Server) IsPeerOf(other Server) bool {
	return s.Cluster != "" && s.Cluster == other.Cluster && s.ID != other.ID
}

// CanReplace reports whether s is of use in addition to the server of the own line, which is open.
func (s Server) CanReplace(own Server, isStale bool) bool {
	if own.InLameDuck {
		return !s.InLameDuck && s.ServerID != own.ServerID
	}
	isLastingPeer := !s.InLameDuck && s.IsPeerOf(own)
	return isStale || isLastingPeer
}

// ActionKind is what a driver must do.
type ActionKind uint8

const (
	// Search begins a search with Request, and ends with Found. Without a StopSearch since the last
	// one, it continues that one, whose result was of no use.
	Search ActionKind = iota
	StopSearch
	Compare      // compare the lines with Round; ends with Compared
	Ping         // send a PING on Side, and a Tick after its PONG
	AwaitSilence // send a Tick at the time At, unless messages arrive on Side before
	// Leave ends the own line with Loss, after its last messages. A driver that adopts answers with
	// Left. Unless IsForced is set, it may refuse because it has a subscription that the last
	// comparison did not include.
	Leave
	// Recheck dials the address of the own line, which is stale with Loss, and reads the INFO,
	// until the time At. It ends with Rechecked, or with no event.
	Recheck
	KeepAlive      // for the Runner: liveness.Socket.KeepAlive on the own line, which is stale with Loss
	SetDialResult  // for the Runner: pass Dial to the own line's liveness.DialLog
	CloseOwn       // close the own line with Loss; ends with Ended
	CloseSpare     // HasFailed is set if its server should be tried late
	CloseCandidate // close the connection to the candidate
	// Promote makes the spare line the main line of its subscriptions. A driver that adopts also
	// makes it the own line, and answers with Opened or Ended.
	Promote
	ReportLost    // with Loss, and the beginning of Outage
	ReportWait    // the old server is back, and the driver waits until At for its queued messages; only with NeedsQueued
	ReportResumed // with Loss and Outage; the driver adds its servers and subscriptions
	GiveUp        // Config.GiveUpAfter is over
)

// Action is a result of a Step. Its Kind names the fields that it uses.
type Action struct {
	Kind      ActionKind
	Side      merge.Side
	At        time.Time
	Request   search.Request
	Round     merge.Round
	Loss      *connection.Loss
	Outage    liveness.Outage
	Dial      failover.DialResult
	IsForced  bool
	HasFailed bool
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
