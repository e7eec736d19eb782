package guard

//vigil:pure

import (
	"errors"
	"time"

	"vigil/connection"
	"vigil/internal/client/merge"
)

// A server keeps a message away only from the connection that has sent it, and beneath TLS the guard cannot read what the
// program publishes.
var errNoEcho = errors.New("with nats.NoEcho, a second server would send the program its own messages; publish on another connection, or remove that option")

// maxPending is how long the search for a second server may take before the subscriptions count as unprotected.
const maxPending = 2 * time.Second

// protectionFacts describes all subscriptions.
type protectionFacts struct {
	subs, inStep  int
	isJoining     bool   // there are two connections, to different servers
	server, extra string // the servers of the program's connection and of the extra one

	// Why a subscription is not protected, if that is known, with its subject and the side that causes it.
	err     error
	subject string
	side    side
}

// add adds a subscription, and reports whether it is protected. refusal is the error of the extra connection for it.
func (f *protectionFacts) add(subject string, main side, s merge.Standing, refusal error) (isProtected bool) {
	f.subs++
	err, cause := refusal, extraSide
	switch {
	case s.MainBehind:
		err, cause = connection.ErrMainBehind, main
	case s.SecondBehind:
		err, cause = connection.ErrSecondBehind, main.other()
	case err == nil && s.InStep:
		f.inStep++
		return true
	}
	if err != nil && (f.err == nil || s.MainBehind) { // MainBehind comes first: messages are missing now
		f.err, f.subject, f.side = err, subject, cause
	}
	return false
}

// protection is the state behind Status.Protection, and decides on its events.
type protection struct {
	state        connection.Protection
	err          error
	pendingSince time.Time
}

// expect is called for each new subscription.
func (p *protection) expect(now time.Time) {
	if p.state == connection.ProtectionOff || p.state == connection.Protected {
		p.state, p.pendingSince = connection.ProtectionPending, now
	}
}

// update changes the state. It returns the event to emit, or nil.
func (p *protection) update(f protectionFacts, now time.Time) *connection.Event {
	before := *p
	e := connection.Event{Kind: connection.EventUnprotected, At: now, Server: f.server, Subject: f.subject, Err: f.err}
	switch {
	case f.subs == 0:
		*p = protection{}
		return nil
	case f.err != nil:
	case f.inStep == f.subs:
		e = connection.Event{Kind: connection.EventProtected, At: now, Server: f.extra}
	case f.isJoining || p.state == connection.ProtectionPending && now.Sub(p.pendingSince) < maxPending:
		p.expect(now)
		return nil
	default:
		e.Err = connection.ErrNoSecondServer
	}
	*p = protection{state: connection.Protected}
	if e.Err != nil {
		*p = protection{state: connection.Unprotected, err: e.Err}
	}
	if p.state == before.state && (p.err == before.err || isRefusal(p.err) && isRefusal(before.err)) {
		return nil
	}
	if f.side == extraSide {
		e.Server = f.extra
	}
	if e.Err == connection.ErrMainBehind || e.Err == connection.ErrSecondBehind {
		e.Kind = connection.EventLinesDiffer
	}
	return &e
}

// refusalError is the error of a second server for a subscription.
type refusalError struct{ error }

func (e refusalError) Unwrap() error { return e.error }

func isRefusal(err error) bool {
	_, ok := err.(refusalError)
	return ok
}
