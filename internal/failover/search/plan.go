package search

//vigil:pure

import (
	"maps"
	"math/rand/v2"
	"net/url"
	"slices"
	"time"

	"vigil/internal/base/moment"
)

// Reason is why a caller needs a server.
type Reason uint8

const (
	ForStart  Reason = iota // it has had no connection yet
	ForAlways               // a subscription should be at two servers; the connection in use works
	ForDoubt                // the server in use is late with a PONG
	ForMove                 // the server in use still answers, but must be left
	ForLoss                 // the connection is stale, or has ended
)

// Request describes one search.
type Request struct {
	Reason     Reason
	ShortLived int  // how many connections in a row have ended soon; each makes the first wait longer
	NeedsSlot  bool // the search counts for the limit of maxDoubtLogins
	Once       bool // try each server once
}

// Timing has the times that depend on the caller.
type Timing struct {
	Backoff
	Spread time.Duration // the time over which clients leave a server; usually MoveSpread
	// LinkTime is how long the packets of an attempt need to cross the link. It delays parallel attempts.
	LinkTime time.Duration
}

// CandidateTiming is for a caller that only looks for a server. Its first wait is short, because its client library still has
// to log in afterwards.
func CandidateTiming(linkTime time.Duration) Timing {
	return Timing{Base: DefaultBase * 2 / 5, Spread: MoveSpread, LinkTime: linkTime}
}

// Target is a server, or one of its addresses.
type Target struct {
	Address     string   // host and port
	URL         *url.URL // for the caller; may be nil
	HasWorked   bool     // a connection to it was in use, and did not become stale
	OtherLogins int      // how many other credentials the caller has for it
}

const (
	// ParallelDelay is the time without an answer after which the next server or address is tried in parallel. The
	// value is from RFC 8305, section 5.
	ParallelDelay = 250 * time.Millisecond
	// ParallelDelayConnected is the same after TCP has connected.
	ParallelDelayConnected = time.Second
	// MaxAttempts is the maximum number of servers tried at the same time. A server that has worked is tried in any case.
	MaxAttempts = 4
	// MoveSpread is the time over which clients leave a server that has informed all of them at once. In lame duck mode,
	// nats-server then serves them for another 10 s by default.
	MoveSpread = time.Second / 2
)

// Plan decides which server to try, and when, during one search.
//
// It keeps the caller's order. If an attempt takes long, the next server is tried in parallel. So an address that cannot be
// reached costs a quarter of a second, and not the timeout of an attempt.
type Plan struct {
	request Request
	timing  Timing
	rng     *rand.Rand
	firstAt time.Time

	entries  map[string]*entry // by address
	running  int               // attempts in progress
	failures int

	latest          *entry // of the latest attempt; nil if that has ended
	latestConnected bool   // TCP has connected in it
}

// entry has the attempts at one address.
type entry struct {
	due        time.Time // when it may be tried
	isTrying   bool
	wasDown    bool // an attempt has ended with NotListening
	attempts   int
	began      time.Time // of the last attempt
	failure    int       // Plan.failures after its last failure
	outcome    Outcome   // of the last attempt
	sameSince  time.Time // when the first attempt with that outcome began
	same       int       // attempts in a row with that outcome
	handshakes int       // those with UnfinishedTLS
}

// NewPlan returns the plan for a search that begins now. Except at the start, the first attempt comes after a random
// wait, because all clients of a server may search at the same moment.
func NewPlan(r Request, t Timing, now time.Time, rng *rand.Rand) *Plan {
	p := &Plan{request: r, timing: t, rng: rng, firstAt: now, entries: make(map[string]*entry)}
	if r.Reason != ForStart {
		p.firstAt = now.Add(t.waitAfterLoss(r.ShortLived, rng))
	}
	if r.Reason == ForMove {
		p.firstAt = p.firstAt.Add(random(t.Spread, rng))
	}
	return p
}

// Next returns the target to try next, and when, which may be in the past. ok is false if no attempt may begin before
// another one has ended. With Request.Once, it is also false after the last server.
func (p *Plan) Next(targets []Target) (next Target, at time.Time, ok bool) {
	p.setTargets(targets)
	for _, t := range targets {
		e := p.entries[t.Address]
		wasTried := e.same > 0 && (e.outcome != Rejected || e.same > t.OtherLogins)
		isOverLimit := !t.HasWorked && p.running >= MaxAttempts
		if e.isTrying || p.request.Once && wasTried || isOverLimit {
			continue
		}
		due := moment.Max(e.due, p.parallelAt())
		if !ok || due.Before(at) || due.Equal(at) && p.hasBetterChance(t, next) {
			next, at, ok = t, due, true
		}
	}
	if ok {
		next = p.takeTurn(targets, next.Address)
	}
	return next, at, ok
}

// takeTurn chooses one of the targets with an address. Their URLs may have different logins, or names for TLS.
func (p *Plan) takeTurn(targets []Target, address string) Target {
	var same []Target
	for _, t := range targets {
		if t.Address == address {
			same = append(same, t)
		}
	}
	return same[p.entries[address].attempts%len(same)]
}

// setTargets gives each target an entry. A new target ends the wait at unsuitable addresses: a load balancer may have a
// new server, too.
func (p *Plan) setTargets(targets []Target) {
	if !slices.ContainsFunc(targets, func(t Target) bool { return p.entries[t.Address] == nil }) {
		return
	}
	isListed := make(map[string]bool, len(targets))
	for _, t := range targets {
		isListed[t.Address] = true
	}
	maps.DeleteFunc(p.entries, func(address string, e *entry) bool {
		return !e.isTrying && (!isListed[address] || e.outcome == Unsuitable && !p.request.Once)
	})
	for _, t := range targets {
		p.entry(t.Address)
	}
}

func (p *Plan) entry(address string) *entry {
	if p.entries[address] == nil {
		p.entries[address] = &entry{due: p.firstAt}
	}
	return p.entries[address]
}

// parallelAt returns when another attempt may begin in parallel with the latest one.
func (p *Plan) parallelAt() time.Time {
	switch {
	case p.latest == nil:
		return time.Time{}
	case p.latestConnected:
		return p.latest.began.Add(ParallelDelayConnected + p.timing.LinkTime)
	}
	return p.latest.began.Add(ParallelDelay + p.timing.LinkTime)
}

// hasBetterChance compares two targets that are due at the same time.
func (p *Plan) hasBetterChance(a, b Target) bool {
	if a.HasWorked != b.HasWorked {
		return a.HasWorked
	}
	return p.entries[a.Address].failure < p.entries[b.Address].failure
}

// Begin is called when an attempt begins.
func (p *Plan) Begin(address string, now time.Time) {
	e := p.entry(address)
	e.isTrying, e.began, e.attempts = true, now, e.attempts+1
	p.latest, p.latestConnected, p.running = e, false, p.running+1
}

// Connected is called when TCP has connected in the latest attempt.
func (p *Plan) Connected() { p.latestConnected = true }

// resume is called when an attempt gets an answer, although it may have counted as failed.
func (p *Plan) resume(address string, began time.Time) {
	e := p.entry(address)
	if !e.isTrying {
		p.running++
	}
	e.isTrying, e.began = true, began
}

// EndAll is called when an attempt has worked, so that the others are not needed.
func (p *Plan) EndAll() {
	for _, e := range p.entries {
		p.end(e)
	}
}

func (p *Plan) end(e *entry) {
	if e.isTrying {
		e.isTrying, p.running = false, p.running-1
	}
	if p.latest == e {
		p.latest = nil // the next attempt need not wait for it
	}
}

// Fail records a failed attempt, and when the server may be tried again.
func (p *Plan) Fail(address string, outcome Outcome, now time.Time) {
	e := p.entry(address)
	p.end(e)
	e.wasDown = e.wasDown || outcome == NotListening
	switch reason := p.request.Reason; {
	case reason == ForAlways && outcome == Rejected: // nothing has failed, so the logins must not burden the servers
		outcome = Unsuitable
	case reason >= ForMove && outcome == Unsuitable: // there is little time
		outcome = NotListening
	}
	isSame := e.outcome == outcome || e.outcome.isBusy() && outcome.isBusy() // all busy outcomes count as one
	if e.same == 0 || !isSame {
		e.sameSince, e.same, e.handshakes = e.began, 0, 0
	}
	p.failures++
	e.outcome, e.same, e.failure = outcome, e.same+1, p.failures
	if outcome == UnfinishedTLS {
		e.handshakes++
	}
	wait := p.timing.retryWait(outcome, now.Sub(e.sameSince), e.same, p.rng)
	switch {
	case outcome == NoAnswer, outcome == NoInfo: // the wait counts from the beginning of the attempt
		e.due = e.began.Add(wait)
	case outcome == UnfinishedTLS && e.handshakes > 1: // here, too: a client that waited long in the server's queue waits less
		e.due = e.began.Add(p.timing.crowdWait(e.handshakes, p.rng))
	default:
		e.due = now.Add(wait)
	}
}

const (
	// FirstProgressTimeout is the longest time without progress at a server that has shown no sign of being busy.
	FirstProgressTimeout = 2 * time.Second
	// firstOverlap is when the first attempt is late with Callbacks.Overlaps. A load balancer may have passed it to a dead server.
	firstOverlap = 2 * ParallelDelay
	// silentRetry is the time between attempts at a port that stays silent. It is nats.go's Timeout plus its ReconnectWait.
	silentRetry = 4 * time.Second
	// maxQueueTime is the longest wait in the queue of a busy server.
	maxQueueTime = 15 * time.Second
)

// Pace limits the attempts that begin while a connected one waits for a paused server.
type Pace int32

// The paces, from the fastest to the slowest.
const (
	NormalPace Pace = iota // the server is not known to be paused
	SlowPace               // no more often than nats.go
	OneAtATime
)

// allowsAnother reports whether another attempt may begin while one of this age is open.
func (p Pace) allowsAnother(age time.Duration) bool {
	return p == NormalPace || p == SlowPace && age >= silentRetry
}

// timeouts has the time limits of one attempt.
type timeouts struct {
	late  time.Duration // before INFO; it doubles with each attempt at the address
	login time.Duration // after INFO
}

// timeouts returns the limits for the attempt that has just begun. overlaps is Callbacks.Overlaps.
func (p *Plan) timeouts(address string, overlaps bool) timeouts {
	e := p.entry(address)
	first := FirstProgressTimeout
	if overlaps {
		first = firstOverlap
	}
	t := timeouts{late: doubled(first, e.attempts-1, silentRetry), login: FirstProgressTimeout}
	switch {
	case e.wasDown: // all clients return at once, and one that left the queue would cause the same work again
		t.login = maxQueueTime
	case e.outcome.isBusy():
		t.login = doubled(FirstProgressTimeout, e.same, maxQueueTime)
	}
	return t
}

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
		if times == 1 { // the caller may have another login for this server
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

func doubled(d time.Duration, times int, limit time.Duration) time.Duration {
	return min(d<<min(times, 10), limit)
}

// random returns a duration from 0 to less than limit.
func random(limit time.Duration, rng *rand.Rand) time.Duration {
	if limit <= 0 {
		return 0
	}
	return time.Duration(rng.Int64N(int64(limit)))
}
