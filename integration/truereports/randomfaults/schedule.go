package randomfaults

//vigil:pure

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// clientKind is a way to subscribe or to publish.
type clientKind string

const (
	plainNATS      clientKind = "nats.go"
	guarded        clientKind = "guard.Option"
	guardSubscribe clientKind = "guard.Subscribe"
	byDefault      clientKind = "default"
	noSecondLine   clientKind = "NoSecondLine"
	redundant      clientKind = "Redundant"

	ownPublisher     clientKind = "publisher"
	guardedPublisher clientKind = "guarded publisher"
)

var (
	subscriberKinds = []clientKind{plainNATS, guarded, guardSubscribe, byDefault, noSecondLine, redundant}
	publisherKinds  = []clientKind{ownPublisher, guardedPublisher}
)

func (k clientKind) usesNATSGo() bool  { return k == plainNATS || k == guarded || k == guardSubscribe }
func (k clientKind) hasTwoLines() bool { return k == guardSubscribe || k == redundant }

// lines returns the number of connections that the client needs without a fault.
func (k clientKind) lines() int {
	if k.hasTwoLines() {
		return 2
	}
	return 1
}

type faultKind string

const (
	powerLoss     faultKind = "power loss"
	kill          faultKind = "kill"
	lameDuck      faultKind = "lame duck mode"
	pause         faultKind = "pause"
	isolation     faultKind = "cut of clients and routes" // the server's own publisher stays connected
	cutClients    faultKind = "cut of clients"
	cutToServer   faultKind = "cut from clients"
	cutFromServer faultKind = "cut to clients"
	cutRoutes     faultKind = "cut of routes"
	delay         faultKind = "delay"
	slowHandlers  faultKind = "slow handlers"
)

func (k faultKind) endsServer() bool { return k == powerLoss || k == kill || k == lameDuck }

// load is the pattern of the messages.
type load string

const (
	steady    load = "steady"
	bursts    load = "bursts"
	sparse    load = "sparse"
	oneValue  load = "one value"
	fewValues load = "few values"
)

// interval is the mean time between two messages of all publishers together, except with bursts and sparse.
const interval = 20 * time.Millisecond

func (l load) hasEqualMessages() bool { return l == oneValue || l == fewValues }

// plannedFault is a fault at the server that a client uses at that time.
type plannedFault struct {
	kind         faultKind
	target       clientKind
	atSecondLine bool
	wait, length time.Duration // wait is the time before the fault
}

func (f plannedFault) String() string {
	line := "main"
	if f.atSecondLine {
		line = "second"
	}
	return fmt.Sprintf("after %v, %s for %v at the %s server of %s", f.wait, f.kind, f.length, line, f.target)
}

type schedule struct {
	seed          uint64
	load          load
	publishers    []int // the servers whose local clients publish to the subscribers
	distantServer int
	lag           time.Duration // of distantServer, in each direction
	hasBystanders bool          // other subscribers make all messages cross all routes
	hasShortSubs  bool
	hasTLS        bool // between clients and servers
	faults        []plannedFault
}

func (s schedule) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "seed %d: load %q at servers %v, lag %v at server %d, bystanders %v, short subscriptions %v, TLS %v",
		s.seed, s.load, s.publishers, s.lag, s.distantServer, s.hasBystanders, s.hasShortSubs, s.hasTLS)
	for _, f := range s.faults {
		text.WriteString("\n\t" + f.String())
	}
	return text.String()
}

func newSchedule(seed uint64, servers int) schedule {
	r := rand.New(rand.NewPCG(seed, 0))
	s := schedule{
		seed:          seed,
		load:          oneOf(r, steady, steady, steady, bursts, sparse, oneValue, oneValue, fewValues),
		publishers:    r.Perm(servers)[:1+r.IntN(servers)],
		distantServer: r.IntN(servers),
		lag:           oneOf(r, 0, 0, 5*time.Millisecond, 40*time.Millisecond),
		hasBystanders: oneOf(r, true, false, false),
		hasShortSubs:  oneOf(r, true, false),
	}
	for range oneOf(r, 2, 3) {
		s.faults = append(s.faults, newFault(r))
	}
	s.hasTLS = oneOf(r, true, false)
	return s
}

func newFault(r *rand.Rand) plannedFault {
	f := plannedFault{
		kind: oneOf(r, powerLoss, powerLoss, powerLoss, kill, kill, lameDuck, pause, pause, pause, isolation, isolation,
			cutClients, cutToServer, cutFromServer, cutRoutes, delay, slowHandlers),
		target: oneOf(r, guarded, byDefault, guardSubscribe, guardSubscribe, redundant, redundant, ownPublisher, guardedPublisher),
		wait:   upTo(r, 3*time.Second),
		length: upTo(r, oneOf(r, 2*time.Second, 4*time.Second, 8*time.Second)),
	}
	f.atSecondLine = f.target.hasTwoLines() && oneOf(r, true, false, false)
	if f.kind == lameDuck {
		f.length = 4 * time.Second // enough for the clients to move before the server is killed
	}
	return f
}

// oneOf returns a random choice. Repeat a choice to make it more likely.
func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// upTo returns a random positive duration, in tenths of a second.
func upTo(r *rand.Rand, limit time.Duration) time.Duration {
	const step = 100 * time.Millisecond
	return step * time.Duration(1+r.IntN(int(limit/step)))
}
