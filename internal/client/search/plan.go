package search

//vigil:pure

import (
	"maps"
	"math/rand/v2"
	"net/url"
	"slices"
	"time"

	"vigil/internal/moment"
)

// Reason is why a host needs a server.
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

// Timing has the times that depend on the host.
type Timing struct {
	Backoff
	Spread time.Duration // the time over which clients leave a server; usually MoveSpread
	// LinkTime is how long the packets of an attempt need to cross the link. It delays parallel attempts.
	LinkTime time.Duration
}

// ProbeTiming is for a host that only looks for a server. Its first wait is short, because its client library still has
// to log in afterwards.
func ProbeTiming(linkTime time.Duration) Timing {
	return Timing{Backoff: Backoff{Base: DefaultBase * 2 / 5}, Spread: MoveSpread, LinkTime: linkTime}
}

// Target is a server, or one of its addresses.
type Target struct {
	Address     string   // host and port
	URL         *url.URL // for the host; may be nil
	HasWorked   bool     // a connection to it was in use, and did not become stale
	OtherLogins int      // how many other credentials the host has for it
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
// It keeps the host's order. If an attempt takes long, the next server is tried in parallel. So an address that cannot be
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
