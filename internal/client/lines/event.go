package lines

//vigil:pure

import (
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/client/search"
	"vigil/internal/failover"
)

// EventKind is the reason for a Step.
type EventKind uint8

const (
	Tick      EventKind = iota // time has passed, or a fact has changed
	Opened                     // the own line is in use: its server has confirmed the subscriptions
	Stale                      // the own line's detector has found Loss
	Alive                      // the stale line works again
	Ended                      // the own line has ended with Loss, or Promote has failed
	Found                      // the search has a result: the spare line, or a probe
	Compared                   // the result of Compare
	Left                       // the host has sent the UNSUBs for Leave
	Rechecked                  // a server has answered a Recheck
)

// Event is the input of a Step. The driver must not pass events of a connection or a search that
// has ended.
type Event struct {
	Kind  EventKind
	Facts Facts // with every event, so that no decision uses old ones

	Loss     *connection.Loss // Stale, Ended; Rechecked: that of the Recheck
	DeafFrom time.Time        // Stale, Ended: from when the line may have missed messages
	Gap      merge.Gap        // Opened or Ended after Promote: the result of merge.Set.Promote
	At       time.Time        // Opened, Found: when the server answered

	Server Server // Found, for a probe; Rechecked
	// Found, without a Search: only this server reaches JetStream, so the host must move there.
	CutOffSince time.Time

	Summary   merge.Summary // Compared
	IsWaiting bool          // Compared: as merge.Protection.IsWaiting
}

// Facts describes a host at one moment.
type Facts struct {
	Lines [2]Line // by merge.Side; ignored for a line that does not exist

	// The host has such subscriptions, and may have a second server for them.
	HasAlways  bool
	HasOnDoubt bool
	// Since the last comparison began:
	HasNews bool // a subscription has changed or woken
	IsFull  bool // the held messages have passed their limit
	// Published messages wait until the move ends, or the spare line does.
	IsPublishingPaused bool

	// While the own line is stale.
	TCP          connection.TCPEvidence
	IsRecovering bool                // data has arrived, so that Alive is about to follow
	PausedWait   failover.PausedWait // for the path of that line
	RecheckWait  time.Duration       // how long to wait for a Recheck; 0 if the host cannot make one
	IsRefused    bool                // servers answer, but no login works
	IsEnding     bool                // the host would not connect again
	NeedsDials   bool                // as liveness.NeedsDials
	AcceptedAt   time.Time           // as liveness.DialLog.AcceptedAt

	// While the host is leaving the own line.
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
	InLameDuck bool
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
	// Leave ends the own line with Loss, after its last messages. A host that adopts answers with
	// Left. Unless IsForced is set, it may refuse because it has a subscription that the last
	// comparison did not include.
	Leave
	// Recheck dials the address of the own line, which is stale with Loss, and reads the INFO,
	// until the time At. It ends with Rechecked, or with no event.
	Recheck
	KeepAlive     // call liveness.KeepAlive for the own line, which is stale with Loss
	SetDialResult // pass Dial to the own line's liveness.DialLog
	CloseOwn      // close the own line with Loss; ends with Ended
	CloseSpare    // HasFailed is set if its server should be tried late
	CloseProbe
	// Promote makes the spare line the main line of its subscriptions. A host that adopts also
	// makes it the own line, and answers with Opened or Ended.
	Promote
	ReportLost    // with Loss, and the beginning of Outage
	ReportResumed // with Loss and Outage; the host adds its servers and subscriptions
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
