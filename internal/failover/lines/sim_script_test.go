package lines_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// script determines a run.
type script struct {
	seed        uint64 // for the delays of single connections, messages and attempts
	host        hostKind
	link, route time.Duration // the longest delay in one direction: to a server, and between two
	publishers  string        // the servers that have one; the host begins at a, and then tries b and c
	with        option
	faults      []fault
}

type hostKind int

const (
	subscriber hostKind = iota // it opens a second line when in doubt
	redundant
	noSecondLine
	publisher
	guardOption
	guardSubscribe
	proxy
)

var hostNames = strings.Fields("subscriber redundant noSecondLine publisher guardOption guardSubscribe proxy")

// option is a set of additions to the one busy subscription.
type option int

const (
	quietSub  option = 1 << iota // its messages are seconds apart
	shortSubs                    // they begin and end all the time
	plainSub                     // it does not have merge.Always
	queueGroup
	equalMessages
	noEcho        // a client publishes to its own busy subscription
	largeMessages // those of a few seconds reach merge.MaxHeld
	fastFlow      // several messages of a publisher are in a route at once
	noTCPInfo
	twoServers
	idleEnd      // the run continues until the host is at rest
	noPausedWait // as behind a proxy

	// Random scripts do not have these.
	slowUpload // after a cut, a large message is ahead of the PINGs
	publishing // the host publishes a message every 20 ms, on average

	singleServer // server a is in no cluster; only randomSingleScript and randomLongScript have this
	shortPings   // the guard's program has a short PingInterval, which sets GiveUpAfter
)

var optionNames = strings.Fields("quietSub shortSubs plainSub queueGroup equalMessages noEcho largeMessages fastFlow noTCPInfo twoServers idleEnd noPausedWait slowUpload publishing singleServer shortPings")

func (s *script) has(o option) bool { return s.with&o != 0 }
func (s *script) hasAlways() bool   { return s.host == redundant || s.host == guardSubscribe }

// faultsEnd returns the end of the last fault.
func (s *script) faultsEnd() (end time.Duration) {
	for _, f := range s.faults {
		end = max(end, f.at+f.length)
	}
	return end
}

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

func randomScript(seed uint64) script {
	r := rand.New(rand.NewPCG(seed, 0))
	s := script{
		seed: seed, host: oneOf(r, subscriber, subscriber, redundant, redundant, redundant, noSecondLine, publisher, guardOption, guardSubscribe, guardSubscribe, proxy),
		link: oneOf(r, ms, ms, 10*ms, 50*ms), route: oneOf(r, ms, 10*ms, 50*ms), publishers: oneOf(r, "abc", "abc", "bc", "ab", "a", "b", "c"),
	}
	for o := option(1); o < slowUpload; o <<= 1 {
		if r.IntN(6) == 0 {
			s.with |= o
		}
	}
	if s.has(twoServers) && s.publishers == "c" { // lines that have differed need a message to be protected again
		s.publishers = "b"
	}
	at := upTo(r, 4*sec)
	switch r.IntN(4) {
	case 0:
		s.faults = anyFaults(r, at, fault.judgedAt)
	case 1:
		s.faults = anyFaults(r, at, func(f fault) time.Duration { return f.at + upTo(r, f.length+sec) })
	case 2:
		s.faults = hinderedFailover(r, at)
	case 3: // most rules of the merge are for lines that differ
		s.host, s.with = oneOf(r, redundant, guardSubscribe), s.with|oneOf(r, 0, plainSub)
		s.faults = []fault{{at, oneOf(r, dropRoute, stallRoute), oneOf(r, own, spare, third), 8*sec + upTo(r, 8*sec)}}
		if r.IntN(3) == 0 {
			s.faults, s.with, s.route = []fault{{at, pauseEndsRoutes, own, 2*sec + upTo(r, 2*sec)}}, s.with|fastFlow, 50*ms
		}
	}
	return s
}

// randomSingleScript has no second line and no faults of routes.
func randomSingleScript(seed uint64) script {
	r := rand.New(rand.NewPCG(seed, 2))
	s := script{
		seed: seed, host: oneOf(r, subscriber, subscriber, subscriber, publisher, guardOption, proxy),
		link: oneOf(r, ms, ms, 10*ms, 50*ms), publishers: "a", with: singleServer,
	}
	for _, o := range []option{quietSub, shortSubs, queueGroup, noTCPInfo, idleEnd, noPausedWait} {
		if r.IntN(6) == 0 {
			s.with |= o
		}
	}
	at := upTo(r, 4*sec)
	for range 1 + r.IntN(3) {
		kind := oneOf(r, pause, pause, powerLoss, powerLoss, kill, lameDuck, cut, cut, cutUp, cutDown, slowProgram, lateDriver, refuseLogins)
		f := fault{at, kind, own, anyLength(r)}
		s.faults = append(s.faults, f)
		at = oneOf(r, f.judgedAt(), f.at+upTo(r, f.length+sec))
	}
	return s
}

// randomLongScript has hangs and outages of up to ten minutes, and forgotten connections. Its faults often overlap.
func randomLongScript(seed uint64) script {
	r := rand.New(rand.NewPCG(seed, 3))
	s := script{
		seed: seed, host: oneOf(r, subscriber, subscriber, publisher, guardOption, guardOption, proxy),
		link: oneOf(r, ms, ms, 10*ms, 50*ms), publishers: "a", with: singleServer,
	}
	for _, o := range []option{queueGroup, noTCPInfo, idleEnd, noPausedWait} {
		if r.IntN(6) == 0 {
			s.with |= o
		}
	}
	if s.host == guardOption && r.IntN(4) == 0 {
		s.with |= shortPings
	}
	at := upTo(r, 4*sec)
	for range 1 + r.IntN(3) {
		f := fault{at: at, target: own}
		f.kind = oneOf(r, pause, pause, cut, cut, cutUp, cutDown, powerLoss, kill, refuseLogins, forget, forget)
		if f.kind != forget {
			f.length = 10*sec + upTo(r, oneOf(r, 20*sec, 60*sec, 600*sec))
		}
		s.faults = append(s.faults, f)
		at = oneOf(r, f.judgedAt(), f.at+upTo(r, f.length+sec), f.at+f.length+upTo(r, 20*sec))
	}
	return s
}

func upTo(r *rand.Rand, d time.Duration) time.Duration { return time.Duration(r.IntN(int(d/ms))) * ms }

func anyLength(r *rand.Rand) time.Duration {
	return 50*ms + upTo(r, oneOf(r, sec, 4*sec, 4*sec, 16*sec))
}

func anyFaults(r *rand.Rand, at time.Duration, nextAt func(fault) time.Duration) (all []fault) {
	for range 1 + r.IntN(3) {
		f := fault{at, faultKind(r.IntN(int(forget))), oneOf(r, own, own, own, spare, third), anyLength(r)}
		all, at = append(all, f), nextAt(f)
	}
	return all
}

// hinderedFailover lets the own server fail shortly before, with or after the beginning of a long second fault.
func hinderedFailover(r *rand.Rand, at time.Duration) []fault {
	return []fault{
		{at + 2*sec, oneOf(r, pause, pause, cut, powerLoss, lameDuck), own, anyLength(r)},
		{at + oneOf(r, 2*sec, upTo(r, 6*sec)), oneOf(r, dropRoute, stallRoute, slowProgram, lateDriver, refuseLogins), own, 4*sec + upTo(r, 12*sec)},
	}
}

// String returns the script as Go code.
func (s script) String() string {
	var with, faults []string
	for i, name := range optionNames {
		if s.has(1 << i) {
			with = append(with, name)
		}
	}
	if with == nil {
		with = []string{"0"}
	}
	for _, f := range s.faults {
		faults = append(faults, fmt.Sprintf("{%d * ms, %s, %s, %d * ms}", f.at/ms, faultNames[f.kind], roleNames[f.target], f.length/ms))
	}
	return fmt.Sprintf("script{%d, %s, %d * ms, %d * ms, %q, %s, []fault{%s}}",
		s.seed, hostNames[s.host], s.link/ms, s.route/ms, s.publishers, strings.Join(with, " | "), strings.Join(faults, ", "))
}
