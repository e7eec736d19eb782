package merge

//vigil:pure

import (
	"slices"
	"time"

	"vigil/internal/failover/liveness"
)

// Side selects one of a caller's two connections. "Main" and "second" are roles within the merge of one subscription.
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

// Set has the subscriptions of a caller, on its two lines. H is the caller's state for a subscription, and M is a held
// message. A Set is not safe for concurrent use.
//
// A comparison has four steps, so that a caller can take its locks between them: Begin, Cover, Compare and Finish. They need
// time only for the subscriptions that are awake. The others rest until a message arrives or a line changes.
type Set[H, M any] struct {
	deliver func(H, *M)
	memory  Memory

	all     []*Sub[H, M]
	awake   []*Sub[H, M] // may have removed ones, until the next Begin
	resting Counts

	round          Round
	answers        [2]liveness.Answers
	gap            Gap
	saved          int64
	lastSubscribed time.Time
	hasWoken       bool
}

// NewSet returns an empty Set. It calls deliver for a held message that the program must get.
func NewSet[H, M any](deliver func(H, *M)) *Set[H, M] { return &Set[H, M]{deliver: deliver} }

// Add adds a subscription. Call Sub.Sent for its own line next.
func (t *Set[H, M]) Add(state H, kind Kind) *Sub[H, M] {
	s := &Sub[H, M]{State: state, kind: kind, set: t, index: len(t.all)}
	t.all = append(t.all, s)
	s.Wake()
	return s
}

// Remove removes a subscription that has ended, and discards its held messages.
func (t *Set[H, M]) Remove(s *Sub[H, M]) {
	s.Wake()
	s.collectGap()
	if s.merge != nil {
		s.merge.DropSecond()
	}
	if !s.isDraining { // otherwise the lines have ended at different messages
		s.collectGap()
	}
	last := len(t.all) - 1
	t.all[s.index], t.all[last].index = t.all[last], s.index
	t.all = slices.Delete(t.all, last, last+1)
	s.merge, s.isRemoved = nil, true
}

// All returns all subscriptions. The result is valid until Add or Remove.
func (t *Set[H, M]) All() []*Sub[H, M] { return t.all }

// Awake returns the subscriptions of the comparison that has begun.
func (t *Set[H, M]) Awake() []*Sub[H, M] { return t.awake }

// WakeAll includes all subscriptions in the next comparison.
func (t *Set[H, M]) WakeAll() {
	for _, s := range t.all {
		s.Wake()
	}
}

// TakeWoken reports whether, since the last call, a subscription has woken while all rested. Comparisons must begin again then.
func (t *Set[H, M]) TakeWoken() (hasWoken bool) {
	hasWoken, t.hasWoken = t.hasWoken, false
	return hasWoken
}

// Round has the decisions of package lines that a comparison applies to all subscriptions.
type Round struct {
	Scope    Scope
	HasSpare bool    // there is a spare line that may get subscriptions
	InDoubt  [2]bool // by Side
	// IsOwnLost makes the spare line deliver even without a message in common. It is for a caller that may wait long for its
	// next connection.
	IsOwnLost bool
	// DelaysGroups keeps queue groups from the spare line for now. The caller sets it.
	DelaysGroups bool
}

// Counts has numbers of subscriptions.
type Counts struct {
	Subscribed  int // both lines have confirmed them
	Incomplete  int // of those: the second line may lack messages from before its start
	Unconfirmed int // they are in the scope, and the second server has neither confirmed nor refused them
	Missing     int // they would miss messages until the caller has reconnected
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
	Protection ProtectionFacts // the caller adds its servers
	Gap        Gap             // new since the last comparison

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

// Begin begins a comparison. answers has the PONGs of each Side. The caller must pass on all messages from before these PONGs
// before it calls Compare.
func (t *Set[H, M]) Begin(r Round, answers [2]liveness.Answers, now time.Time) {
	if r != t.round {
		t.WakeAll()
	}
	t.round, t.answers = r, answers
	t.awake = slices.DeleteFunc(t.awake, func(s *Sub[H, M]) bool { return s.isRemoved })
	for _, s := range t.awake {
		s.collectGap()
		for side, at := range s.at {
			if at.awaitsPong() && !answers[side].Sent.Before(at.sentAt) {
				s.Confirm(Side(side), now)
			}
		}
	}
}

// Cover applies the scope. It returns the subscriptions for which the caller must send a SUB or an UNSUB on the spare line.
// After a SUB, call Sub.Sent or Sub.Confirm.
func (t *Set[H, M]) Cover(now time.Time) (subscribe, unsubscribe []H) {
	for _, s := range t.awake {
		isWanted, spare := s.isWanted(), &s.at[Spare]
		switch {
		case s.main == Spare: // it stays there until the spare line ends
			continue
		case isWanted && !spare.IsRequested && t.round.HasSpare && s.isDue(now):
			spare.IsRequested, subscribe = true, append(subscribe, s.State)
		case !isWanted && spare.isSubscribed():
			*spare, unsubscribe = Source{}, append(unsubscribe, s.State)
		}
		s.provideMerge(isWanted && !s.kind.IsGroup && !s.kind.IsLocal)
	}
	return subscribe, unsubscribe
}

// Compare draws the conclusions from the PONGs. It delivers nothing.
func (t *Set[H, M]) Compare(now time.Time) Summary {
	sum := Summary{Counts: t.resting, Gap: t.TakeGap(), LastSubscribed: t.lastSubscribed, Awake: len(t.awake)}
	var owes [2]int
	for _, s := range t.awake {
		standing := s.compare()
		owes[s.main] += standing.MainOwes
		owes[s.main.other()] += standing.SecondOwes
		s.addTo(&sum, standing, now)
	}
	sum.Protection.Subs, sum.Protection.InStep = sum.Always, sum.Protected
	sum.MustStay = sum.MustStay || sum.Differing > 0
	sum.OwnOwes = owes[Own] > 0
	sum.IsFull = t.IsFull() || max(owes[Own], owes[Spare]) > MaxCounts
	return sum
}

// Finish lets the second line deliver while the main line is in doubt, and ends the comparison.
func (t *Set[H, M]) Finish() {
	for _, s := range t.awake {
		s.applyDoubt()
	}
	t.hasWoken = false
	t.awake = slices.DeleteFunc(t.awake, func(s *Sub[H, M]) bool {
		s.isAwake = s.hasWork || s.merge != nil && !s.merge.isAtRest()
		if !s.isAwake {
			t.resting.add(s.counts, 1)
		}
		return !s.isAwake
	})
}

// DropSpare is called when the spare line has ended.
func (t *Set[H, M]) DropSpare(now time.Time) {
	for _, s := range t.all {
		s.LeaveSpare(now)
	}
	t.lastSubscribed, t.answers[Spare] = time.Time{}, liveness.Answers{}
}

// Promote makes the spare line the own one, after that has ended. It delivers the held messages, and returns those that it
// could not deliver.
func (t *Set[H, M]) Promote(now time.Time) Gap {
	for _, s := range t.all {
		s.Wake()
		if s.merge != nil {
			s.discardOlderStart()
			t.saved += s.merge.Promote(s.deliverHeld, now)
		}
		s.collectGap()
		s.at[Spare] = Source{}
	}
	t.lastSubscribed, t.answers = time.Time{}, [2]liveness.Answers{}
	return t.TakeGap()
}

// Redial is for a caller that cannot promote. Call it when all messages of the own line have arrived, and none of the next
// one. The spare line becomes the main line of the subscriptions that it has confirmed, and the next own line joins it.
// The caller must unsubscribe the others there, because a second line must begin after the main one.
func (t *Set[H, M]) Redial(now time.Time) (unsubscribe []H) {
	for _, s := range t.all {
		s.endLine(Own, now)
		if s.main == Spare {
			s.merge.Expect()
		} else if s.at[Spare].IsRequested {
			s.at[Spare], unsubscribe = Source{}, append(unsubscribe, s.State)
		}
		s.at[Own] = Source{IsRequested: true, sentAt: now}
	}
	t.answers[Own] = liveness.Answers{}
	return unsubscribe
}

// IsFull reports whether the held messages are past their limit.
func (t *Set[H, M]) IsFull() bool { return t.memory.IsFull() }

// TakeGap returns the messages that may have been missed, and that no Summary has had.
func (t *Set[H, M]) TakeGap() (g Gap) {
	g, t.gap = t.gap, Gap{}
	return g
}

// TakeSaved returns how many messages only the spare line has brought, for the own lines that have ended since the last
// call. Before that end, the own line may still bring them.
func (t *Set[H, M]) TakeSaved() (n int64) {
	n, t.saved = t.saved, 0
	return n
}
