package endings

//vigil:pure

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

type action string

// The actions of a program. It has at most one subscription.
const (
	subscribe   action = "subscribe" // and flush
	unsubscribe action = "unsubscribe"
	publish     action = "publish"
	echo        action = "echo"    // publish to the program's own subscription
	request     action = "request" // and wait for the witness's reply
	respond     action = "respond" // receive a request, and reply
	flush       action = "flush"
	reconnect   action = "reconnect" // and wait for the new connection
	sleep       action = "sleep"
	drain       action = "drain"
	closeClient action = "close"
)

// The actions that happen to the server.
const (
	stop    action = "stop"
	kill    action = "kill"
	crash   action = "crash" // without a FIN
	restart action = "restart"
)

func (a action) isFault() bool { return a == stop || a == kill || a == crash }

type step struct {
	action   action
	messages []int         // their numbers; for respond, those of the request and the reply
	length   time.Duration // of a sleep
}

func (s step) String() string {
	switch {
	case s.action == sleep:
		return fmt.Sprint("sleep ", s.length)
	case len(s.messages) == 1:
		return fmt.Sprintf("%s %d", s.action, s.messages[0])
	case len(s.messages) > 1:
		return fmt.Sprintf("%s %d-%d", s.action, s.messages[0], slices.Max(s.messages))
	}
	return string(s.action)
}

// layout is the way in which a program uses Vigil's clients.
type layout string

const (
	separate  layout = "two connections"
	confirmed layout = "two connections, Confirmed"
	shared    layout = "publisher.From"
)

// program connects, and then takes its steps. The last one is drain or closeClient.
type program struct {
	roundTrip time.Duration
	hasTLS    bool
	layout    layout
	size      int // of each payload, in bytes
	steps     []step
}

func (p program) String() string {
	return fmt.Sprintf("round trip %v, TLS %t, %s, %d bytes: %q", p.roundTrip, p.hasTLS, p.layout, p.size, p.steps)
}

func (p program) hasFault() bool {
	return slices.ContainsFunc(p.steps, func(s step) bool { return s.action.isFault() })
}

// maxBurst limits the bytes of a step. They exceed TCP's first window, but leave well within the second that Close waits.
const maxBurst = 60_000

type generator struct {
	program
	random       *rand.Rand
	lastMessage  int
	isSubscribed bool
}

func newProgram(seed uint64) program {
	r := rand.New(rand.NewPCG(seed, 0))
	g := generator{random: r,
		roundTrip: pick(r, 0, 40*time.Millisecond),
		hasTLS:    pick(r, false, true),
		layout:    pick(r, separate, confirmed, shared),
		size:      pick(r, 16, 1000, 2000, maxBurst)}
	work := []action{publish, publish, publish, echo, request, request, respond, respond, flush, unsubscribe, reconnect, sleep}
	g.addSome(pick(r, 0, 0, 1, 3, 6), work...)
	g.addSome(pick(r, 0, 1, 1), sleep)
	g.add(pick(r, echo, publish, publish, request, respond)) // the end or the fault meets recent work
	if hasFault := pick(r, false, true); hasFault {
		g.add(pick(r, stop, kill, crash, crash))
		g.addSome(r.IntN(3), publish, publish, request)
		g.addSome(r.IntN(2), sleep)
		g.addSome(r.IntN(2), publish, publish, request, flush)
		if isRestarted := pick(r, false, true); isRestarted {
			g.add(restart)
			g.addSome(r.IntN(4), work...)
		}
	}
	g.add(pick(r, drain, closeClient, closeClient))
	return g.program
}

func pick[T comparable](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func (g *generator) addSome(n int, choices ...action) {
	for range n {
		g.add(pick(g.random, choices...))
	}
}

func (g *generator) add(a action) {
	needsSubscription := a == echo || a == respond || a == unsubscribe
	if needsSubscription && !g.isSubscribed {
		g.add(subscribe)
	}
	s := step{action: a}
	switch a {
	case subscribe, unsubscribe:
		g.isSubscribed = a == subscribe
	case publish, echo:
		s.messages = g.newMessages(min(pick(g.random, 1, 5, 30, 30), maxBurst/g.size))
	case request:
		s.messages = g.newMessages(1)
	case respond:
		s.messages = g.newMessages(2)
	case sleep:
		s.length = g.sleepLength()
	}
	g.steps = append(g.steps, s)
}

func (g *generator) newMessages(n int) (numbers []int) {
	for range n {
		g.lastMessage++
		numbers = append(numbers, g.lastMessage)
	}
	return numbers
}

func (g *generator) sleepLength() time.Duration {
	if g.hasFault() { // before the client knows of a crash, while it suspects one, and after it has detected it
		return time.Duration(pick(g.random, 50, 1300, 2200, 2200)) * time.Millisecond
	}
	return time.Duration(pick(g.random, 5, 5, 1+g.random.IntN(700))) * time.Millisecond
}
