package lines_test

// The simulation runs the real machine, merges, search plan and detectors against a model of a cluster or a single
// server, in one goroutine and in virtual time. The drivers are models, too, so it tests neither their locks nor their
// protocols.
//
//	script, faults, load     what happens in a run
//	clock, cluster, conn     time, TCP, servers and routes
//	host, search             what all drivers share
//	client, library          the drivers
//	rules, messages          what must be true
//	limits                   where the product does not keep a rule
//	cases                    named scripts; paste that of a failure there
//	transcripts              three runs at a single server, to read in testdata
//	mistakes                 shows that the simulation can fail

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
)

var (
	schedules = flag.Uint64("schedules", 0, "the number of random schedules, in place of the default")
	firstSeed = flag.Uint64("seed", 1, "the seed of the first schedule")
)

func TestSimulation(t *testing.T) {
	t.Run("cluster", func(t *testing.T) { simulate(t, testenv.Pick[uint64](30, 5000, 20_000), randomScript) })
	t.Run("single server", func(t *testing.T) { simulate(t, testenv.Pick[uint64](30, 2000, 20_000), randomSingleScript) })
	t.Run("long faults", func(t *testing.T) { simulate(t, testenv.Pick[uint64](10, 500, 10_000), randomLongScript) })
}

func simulate(t *testing.T, n uint64, scriptOf func(seed uint64) script) {
	n = cmp.Or(*schedules, n)
	for seed := *firstSeed; seed < *firstSeed+n; seed++ {
		if w := run(scriptOf(seed)); w.broken != "" {
			t.Fatalf("seed %d breaks the rule %q:\n%v", seed, w.broken, shrink(w).transcript())
		}
	}
}

func TestRunsAreDeterministic(t *testing.T) {
	for seed := range testenv.Pick[uint64](3, 20, 20) {
		if a, b := run(randomScript(seed)), run(randomScript(seed)); a.transcript() != b.transcript() || a.steps != b.steps {
			t.Fatalf("two runs differ:\n%s\n%s", a.transcript(), b.transcript())
		}
	}
}

// world is one run.
type world struct {
	clock
	record
	script script
	rand   *rand.Rand

	servers, publishers []*server
	host                *host
	conns               []*conn  // also closed ones
	queues              []*queue // of the driver
	subs                []*subscription
	isLoadOver          bool

	incidents []*incident
	anywhere  [faultKinds]int // the faults in effect
	settledAt time.Duration   // of the last fault

	log    []string
	broken rule // the first violation ends the run
}

type rule string

// longestMemory is more than the 2 minutes for which a merge can hold a message, or wait for a copy.
const longestMemory = 150 * sec

func run(s script) (w *world) {
	w = &world{script: s, rand: rand.New(rand.NewPCG(s.seed, 1))}
	defer func() {
		if r := recover(); r != nil && w.broken == "" {
			w.broken = "panic"
			w.logf("%v\n%s", r, debug.Stack())
		}
	}()
	w.startCluster()
	w.startHost()
	w.startLoad()
	for _, f := range s.faults {
		w.after(f.at, func() { w.begin(f) })
		w.settledAt = max(w.settledAt, f.settledAt())
	}
	w.expectMessagesAfterFaults()
	w.advance(w.settledAt)
	w.await(longestMemory, "recover", w.hasRecovered)
	w.await(maxDeafTime, "deaf", w.hasReceivedAfterFaults)
	w.advance(sec)
	w.isLoadOver = true
	w.advance(sec)
	w.await(longestMemory, "held", func() bool { return !w.holds })
	w.advance(3 * sec) // for the last report
	for _, sub := range w.subs {
		if sub.isEqual {
			w.checkCount(sub)
		} else {
			w.checkMissed(sub)
		}
	}
	if s.has(idleEnd) && w.hasRecovered() {
		w.await(longestMemory, "idle", func() bool { return w.elapsed-w.wokeAt > 10*sec })
	}
	w.checkLogins()
	return w
}

func (w *world) startCluster() {
	n := 3
	switch {
	case w.script.has(singleServer):
		n = 1
	case w.script.has(twoServers):
		n = 2
	}
	for i := range n {
		s := &server{world: w, index: i}
		s.newProcess()
		w.servers = append(w.servers, s)
		for _, peer := range w.servers {
			s.dialRoute(peer)
		}
		if strings.Contains(w.script.publishers, s.id.Address) {
			w.publishers = append(w.publishers, s)
		}
	}
}

func (w *world) await(limit time.Duration, r rule, isDone func() bool) {
	for end := w.elapsed + limit; !isDone(); w.advance(sec / 2) {
		if w.elapsed > end {
			w.violate(r, "not within %v; the host has %d connections", limit, w.openConns())
		}
	}
}

func (w *world) between(low, high time.Duration) time.Duration {
	return low + time.Duration(w.rand.Int64N(int64(high-low)+1))
}

func (w *world) logf(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf("%8.3f  ", w.elapsed.Seconds())+fmt.Sprintf(format, args...))
}

func (w *world) violate(r rule, format string, args ...any) {
	w.logf(string(r)+": "+format, args...)
	w.broken = r
	panic(r)
}

func (w *world) require(ok bool, r rule, violation string) {
	if !ok {
		w.violate(r, "%s", violation)
	}
}

func (w *world) transcript() string { return w.script.String() + "\n" + strings.Join(w.log, "\n") }

// shrink removes faults and options from a failed run, as long as it breaks the same rule.
func shrink(w *world) *world {
	try := func(s script) {
		if smaller := run(s); smaller.broken == w.broken {
			w = smaller
		}
	}
	for i := range slices.Backward(w.script.faults) {
		s := w.script
		s.faults = slices.Delete(slices.Clone(s.faults), i, i+1)
		try(s)
	}
	for i := range optionNames {
		s := w.script
		s.with &^= 1 << i
		try(s)
	}
	return w
}

// The lame duck sends the host to another server while the routes of the isolated one recover.
func TestLameDuckAfterAnIsolation(t *testing.T) {
	for seed := range testenv.Pick[uint64](10, 1000, 3000) {
		r := rand.New(rand.NewPCG(seed, 0))
		isolation := fault{3 * sec, isolate, oneOf(r, own, spare), 2500*ms + upTo(r, 5*sec)}
		stop := fault{isolation.at + isolation.length + upTo(r, 2*sec), lameDuck, own, oneOf(r, 3*sec, 6*sec)}
		w := run(script{
			seed:       seed,
			host:       oneOf(r, subscriber, redundant, guardSubscribe),
			link:       ms,
			route:      oneOf(r, ms, 10*ms),
			publishers: oneOf(r, "abc", "ab", "bc", "ac", "b"),
			with:       oneOf(r, 0, twoServers),
			faults:     []fault{isolation, stop},
		})
		if w.broken != "" {
			t.Fatalf("seed %d breaks the rule %q:\n%v", seed, w.broken, w.transcript())
		}
	}
}
