package merge

//vigil:pure

import "time"

// Side selects one of a host's two connections. "Main" and "second" are roles within the merge of one subscription.
type Side uint8

const (
	Own   Side = iota // the connection on which the program publishes
	Spare             // the connection to another server
)

func (s Side) other() Side { return 1 - s }

// Lines selects when a subscription is also made at a second server.
type Lines uint8

const (
	// OnDoubt subscribes there while the server in use is in doubt.
	OnDoubt Lines = iota
	// Always keeps the subscription at two servers.
	Always
	// OnLeave subscribes there only when the client leaves a server that still answers. It is for subscriptions whose
	// messages the client requests itself, and for queue groups.
	OnLeave
)

// Scope selects the subscriptions of the spare line. Each scope includes the previous one.
type Scope uint8

const (
	NoScope     Scope = iota
	AlwaysScope       // those with Always
	DoubtScope        // and those with OnDoubt
	LeaveScope        // all
)

func (s Scope) includes(l Lines) bool {
	return s >= [...]Scope{Always: AlwaysScope, OnDoubt: DoubtScope, OnLeave: LeaveScope}[l]
}

// Round has the decisions of package lines that a comparison applies to all subscriptions.
type Round struct {
	Scope    Scope
	HasSpare bool    // there is a spare line that may get subscriptions
	InDoubt  [2]bool // by Side
	// IsOwnLost makes the spare line deliver even without a message in common. It is for a host that may wait long for its
	// next connection.
	IsOwnLost bool
	// DelaysGroups keeps queue groups from the spare line for now. The host sets it.
	DelaysGroups bool
}

// Counts has numbers of subscriptions.
type Counts struct {
	Subscribed  int // both lines have confirmed them
	Incomplete  int // of those: the second line may lack messages from before its start
	Unconfirmed int // they are in the scope, and the second server has neither confirmed nor refused them
	Missing     int // they would miss messages until the host has reconnected
	Waiting     int // they are old enough for a spare line, which does not exist
	Groups      int // members of queue groups
	Matched     int // their lines have had a message in common
	Differing   int // their main line has brought messages that the second one never had
	Used        int // they are merged, and have ever got a message

	Always    int // they should be at two servers
	Complete  int // of those: the second line has all messages that the main line has not delivered
	Protected int // of those: no message would be missed if one server failed
}

// add adds other, or subtracts it if sign is -1.
func (c *Counts) add(other Counts, sign int) {
	c.Subscribed += sign * other.Subscribed
	c.Incomplete += sign * other.Incomplete
	c.Unconfirmed += sign * other.Unconfirmed
	c.Missing += sign * other.Missing
	c.Waiting += sign * other.Waiting
	c.Groups += sign * other.Groups
	c.Matched += sign * other.Matched
	c.Differing += sign * other.Differing
	c.Used += sign * other.Used
	c.Always += sign * other.Always
	c.Complete += sign * other.Complete
	c.Protected += sign * other.Protected
}

// Summary is the result of a comparison, for all subscriptions. A time is zero if there is no such event.
type Summary struct {
	Counts
	Protection Facts // the host adds its servers
	Gap        Gap   // new since the last comparison

	LastSubscribed time.Time // the latest confirmation of the spare line
	OldestHeld     time.Time // when the oldest held message arrived
	BehindSince    time.Time // the same, only for subscriptions whose own line is behind

	MayLeave, MustStay, SecondLacks bool // as in the Standing of any subscription

	IsSpareMain bool // the spare is the main line of a subscription
	NeedsSpare  bool // and the own line is not in step with it
	OwnOwes     bool // the spare line has delivered messages that the own line has not brought yet
	IsFull      bool // the merges are past a limit of memory

	PongAt [2]time.Time // by Side: from when only a PONG can advance a subscription
	DueAt  time.Time    // when a subscription becomes old enough for the spare line
	Awake  int          // the subscriptions that the comparison has needed time for
}

// HasAll reports whether the second line has everything that the main line has not delivered.
func (s Summary) HasAll() bool { return s.Missing+s.Incomplete == 0 }
