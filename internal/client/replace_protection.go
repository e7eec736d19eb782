package client

//vigil:pure

import (
	"errors"
	"time"

	"vigil/connection"
	"vigil/internal/client/merge"
)

// maxPending is how long the search for a second server may take before the subscriptions count as unprotected.
const maxPending = 2 * time.Second

// protectionFacts describes the subscriptions that have Always.
type protectionFacts struct {
	subs, inStep int
	main, second string // URLs of the servers; second is empty without a second line
	err          error  // why one of the subscriptions is not protected, if that is known
	subject      string // of that subscription
}

// add adds the standing of a subscription. refused is the error of the second server for it, or nil.
func (f *protectionFacts) add(subject string, s merge.Standing, refused *connection.PermissionError) {
	switch {
	case f.err == connection.ErrMainBehind: // the most important reason: messages are missing now
	case s.MainBehind:
		f.err, f.subject = connection.ErrMainBehind, subject
	case f.err != nil:
	case refused != nil:
		f.err, f.subject = refused, subject
	case s.SecondBehind:
		f.err, f.subject = connection.ErrSecondBehind, subject
	case s.InStep:
		f.inStep++
	}
}

// protection is the state behind Status.Protection, and decides on its events.
type protection struct {
	state        connection.Protection
	err          error
	pendingSince time.Time
}

// expect is called for each new subscription with Always.
func (p *protection) expect(now time.Time) {
	if p.state == connection.ProtectionOff || p.state == connection.Protected {
		p.state, p.pendingSince = connection.ProtectionPending, now
	}
}

// update changes the state. ok is true if there is an event to emit.
func (p *protection) update(f protectionFacts, now time.Time) (e connection.Event, ok bool) {
	isSearching := p.state == connection.ProtectionPending && now.Sub(p.pendingSince) < maxPending
	switch {
	case f.subs == 0:
		*p = protection{}
		return e, false
	case f.err != nil:
	case f.inStep == f.subs:
		isNew := p.state != connection.Protected
		*p = protection{state: connection.Protected}
		return connection.Event{Kind: connection.EventProtected, At: now, Server: f.second}, isNew
	case f.second != "" || isSearching: // the lines are getting in step
		if p.state == connection.Protected {
			p.expect(now)
		}
		return e, false
	default:
		f.err = connection.ErrNoSecondServer
	}
	isNew := p.state != connection.Unprotected || !isSameReason(p.err, f.err)
	p.state, p.err = connection.Unprotected, f.err
	e = connection.Event{Kind: connection.EventUnprotected, At: now, Server: f.main, Subject: f.subject, Err: f.err}
	switch f.err {
	case connection.ErrNoCluster, connection.ErrNoSecondServer:
	case connection.ErrMainBehind:
		e.Kind = connection.EventLinesDiffer
	case connection.ErrSecondBehind:
		e.Kind, e.Server = connection.EventLinesDiffer, f.second
	default: // the second server has refused a subscription
		e.Server = f.second
	}
	return e, isNew
}

// isSameReason reports whether two errors need only one event. All refusals of subscriptions do.
func isSameReason(a, b error) bool {
	_, aIsRefusal := errors.AsType[*connection.PermissionError](a)
	_, bIsRefusal := errors.AsType[*connection.PermissionError](b)
	return a == b || aIsRefusal && bIsRefusal
}
