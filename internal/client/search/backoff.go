package search

//vigil:pure

import (
	"math/rand/v2"
	"time"
)

// Outcome is the result of a failed attempt to connect. The wait before the next attempt depends on it, because
// attempts that fail late cost the server more work: see longestWait.
type Outcome uint8

const (
	NoAnswer      Outcome = iota // the host did not answer
	NotListening                 // the host refused or closed the connection at once, or the name has no address
	NoRoom                       // the server has its maximum of clients: it sends INFO and an error, or closes
	NoInfo                       // no INFO arrived: the server hangs, or new connections wait in its queue
	UnfinishedTLS                // like Unfinished, with a TLS handshake: the server may still be working on it
	Unfinished                   // the server began the handshake or the login, and did not finish in time
	Rejected                     // the server refuses the login or the certificate, or an account has no room
	Unsuitable                   // the login has worked, but the server cannot be a second one
)

// longestWait has, for each result, the limit to which the waits between attempts may grow.
var longestWait = [...]time.Duration{
	// The attempt costs the server nothing, and the server may be back at any moment.
	NoAnswer: maxWaitLater, NotListening: maxWaitLater, NoInfo: maxWaitLater,
	// To send INFO and an error costs the server 0.3 ms of CPU time. With this limit, a client waits 3 s on average,
	// and 1,000 clients make 330 attempts a second.
	NoRoom: 4 * time.Second,
	// Before it refuses a login, the server spends 1 ms on a TLS handshake, and 100 ms on a bcrypt password.
	Rejected: 6 * time.Second,
	// The server did as much work as for Rejected, and did not finish in time. With more attempts, it would finish none.
	Unfinished: 15 * time.Second, UnfinishedTLS: 15 * time.Second,
	// A whole login is wasted. But behind a load balancer, the next attempt may reach another server.
	Unsuitable: 30 * time.Second,
}

// isBusy reports whether the server may be too busy to finish a login.
func (o Outcome) isBusy() bool { return o >= NoInfo && o <= Unfinished }

// Backoff returns the waits between attempts to connect. All waits are random, so that the clients of one server do not
// reconnect at the same moment ("full jitter": M. Brooker, "Exponential Backoff And Jitter", AWS Architecture Blog,
// 2015).
//
// The limit of a wait grows with the time for which attempts have had the same result, not with the number of attempts.
// So all clients that lost the same server at the same time have the same limit. If it grew with the number, a client
// that happened to have several short waits would soon have to wait long.
type Backoff struct {
	Base time.Duration // limit of the first wait
	Cap  time.Duration // limit of all waits, if the user has set one; with 0, longestWait is used
}

const (
	// DefaultBase is the usual Backoff.Base. It is short, since after most losses a client can reconnect at once.
	DefaultBase = 50 * time.Millisecond

	// MaxWaitAtFirst is the limit of the waits for a server that may be back at any moment. A refused connection costs
	// both ends only about 50 µs. While attempts fail, the limit grows slowly, and reaches maxWaitLater after 12
	// minutes.
	MaxWaitAtFirst = 500 * time.Millisecond
	maxWaitLater   = 2 * time.Second
	// firstRejectedWait makes a refused client try about as often as nats.go does, every 2 s. Each attempt costs the server
	// a login, and a line in its log.
	firstRejectedWait = 3 * time.Second
)

// waitAfterLoss returns the wait before the first attempt after a loss. shortLived is the number of connections in a row
// that ended soon. The limit of the wait quadruples with each of them, so that a server that ends every connection does
// not get too many.
func (b Backoff) waitAfterLoss(shortLived int, rng *rand.Rand) time.Duration {
	return random(b.limitAfterLoss(shortLived), rng)
}

func (b Backoff) limitAfterLoss(shortLived int) time.Duration {
	return b.limit(maxWaitLater, b.Base<<min(2*shortLived, 20))
}

// limitWhileAway returns the limit of the waits for a server that has been away for some time.
func limitWhileAway(away time.Duration) time.Duration {
	return min(MaxWaitAtFirst+away/500, maxWaitLater)
}

// NextAttemptWithin returns the longest time until the next attempt of a client with the default Backoff. It has lost its
// only server some time ago, after shortLived connections in a row that ended soon.
func NextAttemptWithin(away time.Duration, shortLived int) time.Duration {
	first := Backoff{Base: DefaultBase}.limitAfterLoss(shortLived)
	return max(first-away, limitWhileAway(away))
}

// retryWait returns the wait before the next attempt to connect to a server. result is the result of the last attempts
// there, times is their number, and since is the time since the first of them began.
func (b Backoff) retryWait(result Outcome, since time.Duration, times int, rng *rand.Rand) time.Duration {
	maximum := longestWait[result]
	switch result {
	case UnfinishedTLS, Unfinished: // the limit begins with 1 s, and doubles after every second attempt
		return random(b.limit(maximum, time.Second<<min((times-1)/2, 10)), rng)
	case Unsuitable: // the limit doubles with each attempt
		return upperHalf(b.limit(maximum, b.Base<<min(times-1, 20)), rng)
	case Rejected:
		if times == 1 { // the host may have another login for this server
			return random(b.Base, rng)
		}
		return upperHalf(b.limit(maximum, min(firstRejectedWait+since/120, maximum)), rng) // 6 s after 6 minutes
	case NoAnswer, NotListening, NoInfo:
		maximum = limitWhileAway(since)
	}
	return upperHalf(b.limit(maximum, 2*since), rng) // an immediate attempt would fail, too
}

// upperHalf returns a duration from half of limit to less than limit.
func upperHalf(limit time.Duration, rng *rand.Rand) time.Duration {
	return limit/2 + random(limit/2, rng)
}

// crowdWait returns the wait after repeated attempts with UnfinishedTLS, counted from the beginning of the last one.
// times is their number, at least 2.
//
// One such attempt can be an accident, so the next one follows soon. Two show that the server has more handshakes than it
// can finish. It also signs for the clients that have left, so each early attempt fails, and delays all others. So the
// wait is more than 2/3 of its limit: the server first works off its queue, and then gets the clients one by one.
func (b Backoff) crowdWait(times int, rng *rand.Rand) time.Duration {
	span := longestWait[UnfinishedTLS]
	if times == 2 {
		span = firstCrowdWait
	}
	limit := b.limit(longestWait[UnfinishedTLS], span)
	return limit - random(limit/3, rng)
}

// firstCrowdWait is the first limit of crowdWait. It suits a crowd whose handshakes take the server up to 8 s.
const firstCrowdWait = 14 * time.Second

// limit returns span, raised to Base if it is less, and lowered to Cap if it is more. If the user has set no cap,
// maximum takes its place.
func (b Backoff) limit(maximum, span time.Duration) time.Duration {
	if b.Cap > 0 {
		maximum = b.Cap
	}
	return min(max(span, b.Base), max(maximum, b.Base))
}

// random returns a duration from 0 to less than limit.
func random(limit time.Duration, rng *rand.Rand) time.Duration {
	if limit <= 0 {
		return 0
	}
	return time.Duration(rng.Int64N(int64(limit)))
}
