package merge

//vigil:pure

import (
	"time"

	"vigil/internal/base/moment"
)

// Kind describes a subscription.
type Kind struct {
	Subject string
	Lines   Lines
	IsGroup bool // a member of a queue group gets no copies, so both lines deliver
	IsLocal bool // its messages concern only the own line
	IsUsed  bool // it has got a message
}

// Source is a subscription on one side.
type Source struct {
	ConfirmedAt time.Time // when the PONG after the SUB was handled, or zero
	Refusal     error     // of the server, or nil
	IsRequested bool      // the caller was asked to send the SUB, or has sent it

	sentAt time.Time
}

func (s Source) isSubscribed() bool { return s.IsRequested && s.Refusal == nil }
func (s Source) awaitsPong() bool   { return !s.sentAt.IsZero() && s.ConfirmedAt.IsZero() }

// Sub is a subscription of a Set.
type Sub[H, M any] struct {
	State H
	kind  Kind
	set   *Set[H, M]

	merge *Merge[M] // nil unless the subscription is, soon will be, or recently was on two lines
	main  Side      // Spare only from Set.Redial until the spare line ends
	at    [2]Source

	index                          int // in Set.all
	isAwake, isDraining, isRemoved bool

	// From the last comparison.
	counts  Counts
	hasWork bool
}

// At returns the state on one side.
func (s *Sub[H, M]) At(side Side) Source { return s.at[side] }

// Main returns the side of the main line.
func (s *Sub[H, M]) Main() Side { return s.main }

// IsMerged reports whether messages are compared with those of another line.
func (s *Sub[H, M]) IsMerged() bool { return s.merge != nil }

// IsProtected reports whether the last comparison found that no message would be missed if one server failed.
func (s *Sub[H, M]) IsProtected() bool { return s.counts.Protected > 0 }

// Wake includes the subscription in the next comparison.
func (s *Sub[H, M]) Wake() {
	t := s.set
	if s.isAwake {
		return
	}
	t.resting.add(s.counts, -1)
	t.hasWoken = t.hasWoken || len(t.awake) == 0
	s.isAwake, t.awake = true, append(t.awake, s)
	if s.merge != nil { // it has not seen the PONGs during its rest
		s.merge.main.answers, s.merge.second.answers = t.answers[s.main], t.answers[s.main.other()]
	}
}

// Sent records a SUB. The PONG for a PING from the time at or later confirms it.
func (s *Sub[H, M]) Sent(side Side, at time.Time) {
	if !at.Equal(s.at[side].sentAt) {
		s.Wake()
		s.at[side] = Source{IsRequested: true, sentAt: at}
	}
}

// Confirm is called when the PONG after a SUB has arrived.
func (s *Sub[H, M]) Confirm(side Side, now time.Time) {
	s.Wake()
	s.at[side].ConfirmedAt = now
	if side == Spare {
		s.set.lastSubscribed = now
	}
	if side != s.main && s.merge != nil {
		s.merge.Subscribed(now)
	}
}

// Refuse records a server's refusal. In both cases only the own line keeps the subscription: a second server must not
// deliver messages that the program's own server refuses.
func (s *Sub[H, M]) Refuse(side Side, err error, now time.Time) {
	s.LeaveSpare(now)
	s.at[side].IsRequested, s.at[side].Refusal = true, err
}

// Accept takes back a refusal of the own server, which a message has disproved.
func (s *Sub[H, M]) Accept() { s.at[Own].Refusal = nil }

// Drain is called after the UNSUB on the own line. The subscription is not made on the spare line any more.
func (s *Sub[H, M]) Drain() {
	s.Wake()
	s.isDraining = true
}

// LeaveSpare makes the own line the only one.
func (s *Sub[H, M]) LeaveSpare(now time.Time) {
	s.endLine(Spare, now)
	s.at[Spare] = Source{}
}

// endLine is called when no more messages arrive from a side.
func (s *Sub[H, M]) endLine(ended Side, now time.Time) {
	s.Wake()
	switch {
	case s.merge == nil:
	case ended != s.main:
		s.merge.DropSecond()
	case ended == Own && s.at[Spare].ConfirmedAt.IsZero(): // the next own line owes no copies
		s.merge.DropSecond()
		s.collectGap()
		s.merge = nil
	default:
		s.main = ended.other()
		s.merge.Subscribed(now) // without its PONG, a line may hold copies of delivered messages, too
		saved := s.merge.Promote(s.deliverHeld, now)
		if ended == Own {
			s.set.saved += saved
		}
	}
	s.collectGap()
}

// Classify decides about a message without its key, which costs time. If needsKey is true, call Receive.
//
// isNoResponders is true for the status 503. It has no copy: a server sends it only on the line of the request.
func (s *Sub[H, M]) Classify(from Side, isNoResponders bool) (deliver, needsKey bool) {
	s.kind.IsUsed = true
	if s.merge == nil || isNoResponders {
		return from == Own || s.kind.IsGroup, false
	}
	return false, true
}

// Receive handles a message for which Classify needs the key. The results are those of Merge.FromSecond.
func (s *Sub[H, M]) Receive(from Side, key Key, size int, now time.Time) (deliver bool, hold *M) {
	if !s.isAwake { // saves the call
		s.Wake()
	}
	if from == s.main {
		return s.merge.FromMain(key, now), nil
	}
	return s.merge.FromSecond(key, size, now)
}

// Published is Merge.Published, if the subscription is merged.
func (s *Sub[H, M]) Published(on Side, key Key, now time.Time) {
	if s.merge != nil {
		s.Wake()
		s.merge.Published(key, on == s.main, now)
	}
}

// DeliverHeld is Merge.DeliverHeld, if the subscription is merged.
func (s *Sub[H, M]) DeliverHeld() {
	if s.merge != nil {
		s.merge.DeliverHeld(s.deliverHeld)
	}
}

// discardOlderStart is called before a promotion. If the SUB has waited at a silent server, the spare line has begun first.
// It can then get older messages from the routes of that server at any time, and those must not follow newer ones.
func (s *Sub[H, M]) discardOlderStart() {
	ownAt, spareAt := s.at[Own].ConfirmedAt, s.at[Spare].ConfirmedAt
	wasOwnSilent := s.set.answers[Own].PromptSince.After(spareAt)
	if wasOwnSilent && !spareAt.IsZero() && ownAt.After(spareAt) {
		s.merge.discardBefore(s.merge.passedBefore)
	}
}

func (s *Sub[H, M]) deliverHeld(m *M) { s.set.deliver(s.State, m) }

func (s *Sub[H, M]) collectGap() {
	if s.merge != nil {
		s.set.gap.Add(s.merge.TakeGap(s.kind.Subject))
	}
}

// hasEnded reports whether only messages in flight on the own line can still arrive.
func (s *Sub[H, M]) hasEnded() bool { return s.isDraining && !s.at[Spare].isSubscribed() }

func (s *Sub[H, M]) isRefused() bool { return s.at[Own].Refusal != nil || s.at[Spare].Refusal != nil }

// isWanted reports whether the subscription belongs on the spare line.
func (s *Sub[H, M]) isWanted() bool {
	r := s.set.round
	return r.Scope.includes(s.kind.Lines) && !s.isRefused() && !s.hasEnded() && !(s.kind.IsGroup && r.DelaysGroups)
}

// isDue reports whether the spare line may get the subscription now. A second line that began before the main one would
// hold older messages, and a doubt would deliver them late.
func (s *Sub[H, M]) isDue(now time.Time) bool {
	return s.set.round.Scope == LeaveScope || moment.IsDue(s.dueAt(), now)
}

// dueAt returns the zero time until a subscription with Always is confirmed. The others cannot wait for that: their server
// is in doubt.
func (s *Sub[H, M]) dueAt() time.Time {
	switch own := s.at[Own]; {
	case s.kind.Lines != Always:
		return own.sentAt.Add(Overlap)
	case own.awaitsPong():
		return time.Time{}
	default:
		return own.ConfirmedAt.Add(Overlap)
	}
}

// provideMerge creates the merge, or removes it when no line owes a copy any more.
func (s *Sub[H, M]) provideMerge(isNeeded bool) {
	if isNeeded && s.merge == nil {
		s.merge = New[M](&s.set.memory)
	}
	switch {
	case isNeeded:
		s.merge.Expect()
	case s.merge != nil:
		s.merge.DropSecond()
		s.collectGap()
		if s.merge.IsIdle() {
			s.merge = nil
		}
	}
}

func (s *Sub[H, M]) compare() Standing {
	main, second := s.set.answers[s.main], s.set.answers[s.main.other()]
	if s.merge != nil {
		return s.merge.Compare(main, second)
	}
	// A member of a queue group gets no copies. It is in step when all servers know it.
	at := s.at[Spare].ConfirmedAt
	return Standing{SubscribedAt: at, InStep: !at.IsZero() && main.Sent.Sub(at) >= Overlap}
}

// addTo adds the subscription to the result of a comparison.
func (s *Sub[H, M]) addTo(sum *Summary, st Standing, now time.Time) {
	s.counts, s.hasWork = Counts{}, false
	if s.hasEnded() {
		return
	}
	s.counts = s.count(st, now)
	if s.kind.Lines == Always {
		s.addProtection(&sum.Protection, st)
	}
	sum.Counts.add(s.counts, 1)

	sum.OldestHeld = moment.First(sum.OldestHeld, st.OldestHeld)
	sum.MustStay = sum.MustStay || s.at[Spare].Refusal != nil
	sum.SecondLacks = sum.SecondLacks || st.SecondLacks
	if s.main == Spare {
		sum.IsSpareMain, sum.NeedsSpare = true, sum.NeedsSpare || !st.InStep
	} else {
		sum.MayLeave = sum.MayLeave || st.MayLeave
		if st.MainBehind {
			sum.BehindSince = moment.First(sum.BehindSince, st.OldestHeld)
		}
	}

	pongAt := s.pongAt(st)
	for side, at := range pongAt {
		sum.PongAt[side] = moment.First(sum.PongAt[side], at)
	}
	if due := s.dueAt(); s.counts.Unconfirmed > 0 && due.After(now) {
		sum.DueAt = moment.First(sum.DueAt, due)
	}
	s.hasWork = pongAt != [2]time.Time{} || s.counts.Unconfirmed > s.counts.Waiting || s.isRefused() || s.main == Spare
}

func (s *Sub[H, M]) count(st Standing, now time.Time) Counts {
	r, hasSecond := s.set.round, !st.SubscribedAt.IsZero()
	isRequestedAgain := s.kind.Lines == OnLeave && !s.kind.IsGroup // so it misses nothing without a second line
	return Counts{
		Subscribed:  oneIf(hasSecond),
		Incomplete:  oneIf(hasSecond && !st.InStep),
		Unconfirmed: oneIf(!hasSecond && r.Scope.includes(s.kind.Lines) && !s.isRefused()),
		Missing:     oneIf(hasSecond && st.SecondLacks || !hasSecond && !isRequestedAgain),
		Waiting:     oneIf(!r.HasSpare && !s.at[Spare].IsRequested && s.isWanted() && s.isDue(now)),
		Groups:      oneIf(s.kind.IsGroup),
		Matched:     oneIf(hasSecond && st.HasMatched),
		Differing:   oneIf(st.MustStay),
		Used:        oneIf(s.merge != nil && s.kind.IsUsed),
	}
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

func (s *Sub[H, M]) addProtection(f *ProtectionFacts, st Standing) {
	r := s.set.round
	hasProblem := f.addProblem(s.kind.Subject, st, s.at[Spare].Refusal, s.main)
	if err := s.at[Own].Refusal; err != nil {
		f.Err, f.Subject, f.IsAtSpare, f.IsRefusal = err, s.kind.Subject, false, true
	}
	s.counts.Always, s.counts.Complete = 1, oneIf(st.IsComplete())
	s.counts.Protected = oneIf(st.InStep && !hasProblem && r.HasSpare && !r.IsOwnLost)
}

// pongAt returns Summary.PongAt for this subscription.
func (s *Sub[H, M]) pongAt(st Standing) (at [2]time.Time) {
	oldest := st.OldestHeld
	if !st.InStep {
		oldest = moment.First(oldest, st.SubscribedAt)
	}
	if !oldest.IsZero() {
		at[s.main] = oldest.Add(Overlap)
	}
	if second := s.main.other(); st.NeedsSecondPong && !s.set.round.InDoubt[s.main] {
		at[second] = s.set.answers[second].Sent.Add(Overlap)
	}
	for side, source := range s.at {
		if s.kind.Lines == Always && source.awaitsPong() {
			at[side] = moment.First(at[side], source.sentAt)
		}
	}
	return at
}

func (s *Sub[H, M]) applyDoubt() {
	// Subscriptions without Always are on the spare line because the own server was late. Its routes may still have older
	// messages, which no PONG shows.
	if r := s.set.round; s.merge != nil && s.kind.Lines == Always {
		s.merge.SetDoubt(r.InDoubt[s.main], s.deliverHeld)
		if r.IsOwnLost && s.main == Own && s.merge.phase >= inStep {
			s.DeliverHeld()
		}
	}
}
