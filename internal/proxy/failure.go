package proxy

//vigil:pure

import (
	"errors"
	"strings"
	"time"

	"vigil/connection"
	"vigil/internal/base/moment"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/search"
)

// An address that has failed comes last for firstPenalty. That time doubles with each further failure, until the server
// works. With a fixed time, a client that waits longer between its attempts would always get the same full server.
const firstPenalty, maxPenalty = 10 * time.Second, 10 * time.Minute

// failure has the failures of one address. The zero value has none.
type failure struct {
	at        time.Time // of the latest
	since     time.Time // of the first one that neither an INFO nor the end of a penalty has followed; else zero
	downSince time.Time // like since, but for an unbroken series of refused connections
	penalty   time.Duration
	inLogin   bool // one of them came after the INFO, so another INFO proves nothing
	wasFull   bool // at one of them
}

// add returns f with another failure. Those within the penalty count as one, because many clients fail together.
func (f failure) add(now time.Time) failure {
	if f.since.IsZero() || f.latest(now).IsZero() {
		f.since = now
	}
	if f.latest(now).IsZero() {
		f.penalty = min(max(2*f.penalty, firstPenalty), maxPenalty)
	}
	f.at, f.downSince = now, time.Time{}
	return f
}

// addDown is add for a refused connection.
func (f failure) addDown(now time.Time) failure {
	next := f.add(now)
	next.downSince = moment.Max(next.since, moment.First(f.downSince, now))
	return next
}

// restartWait is how long clients wait for an address that refuses connections. A quick restart then costs them no
// reconnect wait.
const restartWait = 2 * time.Second

func (f failure) staysDown() bool {
	return !f.downSince.IsZero() && f.at.Sub(f.downSince) >= restartWait
}

// latest returns the time of the latest failure, or the zero time if its penalty is over.
func (f failure) latest(now time.Time) time.Time {
	if now.Sub(f.at) >= f.penalty {
		return time.Time{}
	}
	return f.at
}

// quickAttempts is how long an address may fail until the searches for new clients slow down.
const quickAttempts = 2 * time.Second

// pace limits the attempts of each search at the address. A search begins with quick ones, and each reconnect of a client
// begins a search. Without this limit, a server that hangs would get three connections for each of the client's.
func (f failure) pace(now time.Time) search.Pace {
	isFailing := !f.since.IsZero() && !f.latest(now).IsZero()
	if isFailing && f.at.Sub(f.since) >= quickAttempts {
		return search.SlowPace
	}
	return search.NormalPace
}

// failedLogin describes a session that has ended before the server's first PONG.
type failedLogin struct {
	loss      *connection.Loss // nil if the client has given up
	hasPinged bool             // the client has sent its whole login
	isMoving  bool             // the client was logged in at another server, until that one failed
}

// loginPingWait is how long the proxy waits for the PING that ends a login, and for its PONG. Handwritten clients may
// send none.
const loginPingWait = time.Second

// idleLoginWait is the wait for that PING if the client has sent only its CONNECT. nats.go writes them separately, and its
// login fails if it gets the proxy's PING in between.
const idleLoginWait = 10 * time.Second

const authTimeout = "Authentication Timeout"

// isRefusal reports whether the server has ended a real attempt, and not a port scan. A full server sends its -ERR before
// the client's PING.
func (l failedLogin) isRefusal() bool {
	return l.loss != nil && (l.hasPinged || l.loss.Text != "" && l.loss.Text != authTimeout)
}

// blamesServer reports whether the next clients should get another server. One client's mistake must not send all others
// to a standby, where they would not reach those that are connected.
func (l failedLogin) blamesServer() bool {
	switch {
	case l.loss == nil, l.loss.Text == authTimeout: // the server hangs, or the client was too slow
		return l.hasPinged
	case errors.Is(l.loss.Err, errNoMemory):
		return false
	case l.loss.Text == "", liveness.IsConnectionLimit(l.loss), refusesEachClient(l.loss.Text):
		return true
	}
	return l.isMoving // then its credentials are right
}

// refusesEachClient reports whether text is that of an -ERR for a wrong port or for missing TLS. The proxy has chosen both.
func refusesEachClient(text string) bool {
	return strings.HasPrefix(text, "attempted to connect to") || strings.HasPrefix(text, "Secure Connection")
}

// wasImpatient reports whether the server was blamed wrongly: the client has ended, and the answer came soon after. loss
// has ended the server's connection, after the time took.
func (l failedLogin) wasImpatient(hasPong bool, loss *connection.Loss, took time.Duration) bool {
	hasAnswered := hasPong || !failedLogin{loss: loss}.blamesServer()
	return l.loss == nil && l.hasPinged && hasAnswered && took < loginPingWait
}
