package endings

//vigil:pure

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"vigil/connection"
)

type rule string

const (
	ruleDelivered rule = "without a fault, all that the reference delivers is delivered"
	ruleCounted   rule = "an accepted message reaches the server, or an error or event counts it"
	ruleOnce      rule = "an answered request is not sent again"
)

// closeLimit is the shortest time after which a Close may stop waiting for a healthy server.
const closeLimit = time.Second

// outcome is the result of a program with one kind of client at one server. Messages are identified by their numbers.
type outcome struct {
	accounts []account
	arrivals map[int]int // how often each message has reached the server
	answered map[int]int // how often each answered request had reached the server when its reply arrived
	received []int       // by the program's subscription
	endTook  time.Duration
}

// account has the messages that one client has accepted, and its reports.
type account struct {
	name     string
	resends  bool // it has Config.Confirmed
	accepted []int
	events   []event
	// hasReturnedNil is set if Close or Drain of one of Vigil's clients has returned nil.
	hasReturnedNil bool
	// left is the number in their error, or the sum of those in the proxy's notes.
	left int64
}

type event struct {
	connection.Event
	lastMessage int // the program had begun to send no later one, so the event cannot count those
}

type violation struct {
	rule   rule
	detail string
}

// check applies all rules. reference is needed only for a program without a fault.
func check(p program, o, reference outcome) (found []violation) {
	add := func(r rule, what string, messages []int) {
		if len(messages) > 0 {
			found = append(found, violation{r, fmt.Sprint(what, " ", messages)})
		}
	}
	if !p.hasFault() && !o.hasTimedOut() {
		add(ruleDelivered, "the server lacks", without(keys(reference.arrivals), keys(o.arrivals)))
		add(ruleDelivered, "no reply to", without(keys(reference.answered), keys(o.answered)))
		missed := without(reference.received, o.received)
		add(ruleDelivered, "the subscription lacks", without(missed, p.abandonedEchoes()))
	}
	for _, a := range o.accounts {
		lost := without(a.accepted, keys(o.arrivals))
		add(ruleCounted, fmt.Sprintf("%s has lost %d, and does not count", a.name, len(lost)), a.uncounted(lost))
	}
	add(ruleOnce, "requests", o.repeatedRequests())
	return found
}

// hasTimedOut reports whether Close has waited up to its limit, and has then counted messages. A busy machine can cause that.
func (o outcome) hasTimedOut() bool {
	return o.endTook >= closeLimit && slices.ContainsFunc(o.accounts, func(a account) bool { return a.countAtEnd() > 0 })
}

func (o outcome) repeatedRequests() []int {
	return slices.DeleteFunc(keys(o.answered), func(n int) bool { return o.arrivals[n] == o.answered[n] })
}

// abandonedEchoes returns the echoes for which the program does not wait. Any client receives them only by chance.
func (p program) abandonedEchoes() (abandoned []int) {
	var inFlight []int
	for _, s := range p.steps {
		switch s.action {
		case echo:
			inFlight = append(inFlight, s.messages...)
		case respond: // its request arrives after them
			inFlight = nil
		case unsubscribe, reconnect, closeClient:
			abandoned = append(abandoned, inFlight...)
		}
	}
	return abandoned
}

// uncounted returns the rest of lost, after each report has taken the oldest messages that it can mean.
func (a account) uncounted(lost []int) []int {
	for i, e := range a.events {
		older, _ := slices.BinarySearch(lost, e.lastMessage+1)
		lost = lost[min(older, int(a.countOf(i))):]
	}
	return lost[min(len(lost), int(a.countAtEnd())):]
}

// countOf returns the number of messages that event i finally reports as possibly lost.
func (a account) countOf(i int) int64 {
	e := a.events[i]
	switch {
	case e.Kind == connection.EventDropped:
		return e.Dropped.Messages
	case a.resends: // the client still has its unconfirmed messages
		return 0
	case e.Kind == connection.EventResumed:
		return e.Unconfirmed.Messages
	case e.Kind == connection.EventLost && indexOf(a.events[i:], connection.EventResumed) < 0:
		if a.hasReturnedNil && e.Loss.Cause.Stale() { // the client keeps that connection, so its messages are left at the end
			return 0
		}
		return e.Unconfirmed.Messages
	}
	return 0
}

// countAtEnd ignores EventClosed after a result of nil, which must mean that nothing is left.
func (a account) countAtEnd() int64 {
	closed := indexOf(a.events, connection.EventClosed)
	if a.hasReturnedNil || closed < 0 {
		return a.left
	}
	return max(a.left, a.events[closed].Unconfirmed.Messages)
}

func indexOf(events []event, kind connection.EventKind) int {
	return slices.IndexFunc(events, func(e event) bool { return e.Kind == kind })
}

func keys(counts map[int]int) []int { return slices.Sorted(maps.Keys(counts)) }

func without(all, some []int) []int {
	return slices.DeleteFunc(slices.Clone(all), func(n int) bool { return slices.Contains(some, n) })
}
