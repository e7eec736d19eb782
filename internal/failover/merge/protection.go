package merge

//vigil:pure

import (
	"fmt"
	"time"

	"vigil/connection"
	"vigil/internal/base/moment"
)

// maxPending is how long the search for a second server may take before the subscriptions count as unprotected.
const maxPending = 2 * time.Second

// Gap describes messages that the program may have missed although the second line had them. The zero value has none.
type Gap struct {
	From, To  time.Time // when they were published
	Discarded int64     // the held messages among them; 0 if new messages may have been mistaken for copies
	Subject   string
}

// Add extends g, so that it includes other.
func (g *Gap) Add(other Gap) {
	if g.To.IsZero() {
		*g = other
	} else if !other.To.IsZero() {
		g.From, g.To, g.Discarded = moment.Min(g.From, other.From), moment.Max(g.To, other.To), g.Discarded+other.Discarded
	}
}

// addMessage adds a message that has arrived at the time at.
func (g *Gap) addMessage(at time.Time, discarded int64) {
	g.Add(Gap{From: at.Add(-Overlap), To: at, Discarded: discarded})
}

// ProtectionFacts describes all subscriptions of a client that should be at two servers.
type ProtectionFacts struct {
	Subs, InStep int
	IsJoining    bool // there are two lines, so the subscriptions may soon be in step
	// Own is the server of the connection that the program knows, and Spare that of the spare line.
	Own, Spare string
	SearchErr  error // why the last login at a second server has failed, or nil
	// SilentServers were left recently because they were silent. They may not know the subscriptions of either line yet.
	SilentServers []string

	// Err is why a subscription is not protected, if that is known. It has the subject Subject.
	Err       error
	Subject   string
	IsAtSpare bool // the spare line's server causes Err
	IsRefusal bool // that server has refused the subscription
}

// addProblem records why a subscription is not protected, and reports whether there is such a reason. refusal is the spare
// line's error for it, or nil.
func (f *ProtectionFacts) addProblem(subject string, s Standing, refusal error, main Side) (hasProblem bool) {
	err, isAtSpare := refusal, true
	switch {
	case s.MainBehind:
		err, isAtSpare = connection.ErrMainBehind, main == Spare
	case refusal != nil:
	case s.SecondBehind:
		err, isAtSpare = connection.ErrSecondBehind, main == Own
	default:
		return false
	}
	isMoreUrgent := s.MainBehind && f.Err != connection.ErrMainBehind // messages are missing now
	if f.Err == nil || isMoreUrgent && !f.isOwnRefusal() {
		f.Err, f.Subject, f.IsAtSpare, f.IsRefusal = err, subject, isAtSpare, refusal != nil && !s.MainBehind
	}
	return true
}

// isOwnRefusal reports whether the program's own server has refused a subscription. No other reason is as urgent.
func (f *ProtectionFacts) isOwnRefusal() bool { return f.IsRefusal && !f.IsAtSpare }

// RuleOut records a reason for which no subscription can be protected.
func (f *ProtectionFacts) RuleOut(err error) {
	if !f.isOwnRefusal() {
		f.Err, f.IsAtSpare, f.IsRefusal = err, false, false
	}
}

// Protection is the state behind Status.Protection, and decides on its events. The zero value has no subscriptions.
type Protection struct {
	State connection.Protection
	Err   error
	Gap   Gap // not reported yet

	isRefusal    bool // all refusals need only one event
	pendingSince time.Time
	gapAt        time.Time // of the last event with a gap
}

// Expect is called for each new subscription.
func (p *Protection) Expect(now time.Time) {
	if p.State == connection.ProtectionOff || p.State == connection.Protected {
		p.State, p.pendingSince = connection.ProtectionPending, now
	}
}

// IsWaiting reports whether a later Update may change the state, even with the same facts.
func (p *Protection) IsWaiting(now time.Time) bool {
	return p.State == connection.ProtectionPending || !p.Gap.To.IsZero() || now.Sub(p.gapAt) < copyWait
}

// Update changes the state. ok is true if there is an event to emit.
func (p *Protection) Update(f ProtectionFacts, now time.Time) (e connection.Event, ok bool) {
	isSearching := p.State == connection.ProtectionPending && now.Sub(p.pendingSince) < maxPending
	switch {
	case !p.Gap.To.IsZero() && (now.Sub(p.gapAt) >= copyWait || f.Subs == 0):
		e = connection.Event{Kind: connection.EventLinesDiffer, At: now, Server: f.Own, Subject: p.Gap.Subject, Err: connection.ErrMainBehind,
			DeafFrom: p.Gap.From, DeafTo: p.Gap.To, Dropped: connection.Tally{Messages: p.Gap.Discarded}}
		if p.Gap.Discarded == 0 {
			e.Err = connection.ErrEqualMessages
		}
		if *p = (Protection{}); f.Subs > 0 {
			*p = Protection{State: connection.Unprotected, Err: e.Err, gapAt: now}
		}
		return e, true
	case f.Subs == 0:
		*p = Protection{}
		return e, false
	case f.Err != nil:
	case f.InStep == f.Subs:
		isNew := p.State != connection.Protected
		p.State, p.Err = connection.Protected, nil
		e = connection.Event{Kind: connection.EventProtected, At: now, Server: f.Spare}
		e.PublishersAtRisk, e.SilentServers = len(f.SilentServers) > 0, f.SilentServers
		return e, isNew
	case f.IsJoining || isSearching:
		p.Expect(now)
		return e, false
	case f.SearchErr != nil:
		f.Err, f.IsRefusal = fmt.Errorf("%w: %w", connection.ErrNoSecondServer, f.SearchErr), true
	default:
		f.Err = connection.ErrNoSecondServer
	}
	isSame := p.State == connection.Unprotected && (p.Err == f.Err || p.isRefusal && f.IsRefusal)
	p.State, p.Err, p.isRefusal = connection.Unprotected, f.Err, f.IsRefusal
	e = connection.Event{Kind: connection.EventUnprotected, At: now, Server: f.Own, Subject: f.Subject, Err: f.Err}
	if f.IsAtSpare {
		e.Server = f.Spare
	}
	if f.Err == connection.ErrMainBehind || f.Err == connection.ErrSecondBehind {
		e.Kind = connection.EventLinesDiffer
	}
	return e, !isSame
}
