package randomfaults

//vigil:pure

import (
	"cmp"
	"slices"
	"time"
)

// Publishers also have ruleOnce, ruleOrder and ruleRecovery.
const ruleUnconfirmed rule = "a publisher loses no more messages than it reports as Unconfirmed"

// publisherChecker applies the rules to one publisher.
type publisherChecker struct {
	history
	publisher publication
	found     violations
}

func checkPublisher(h history, p publication) violations {
	c := publisherChecker{h, p, violations{}}
	if p.problem != "" {
		c.found.add(ruleRecovery, "%s", p.problem)
	}
	c.checkLosses()
	for server := range p.arrivals {
		c.checkArrivals(server)
	}
	return c.found
}

// lost returns the numbers that Publish has accepted, and that arrived at no server. A message that only a route has lost
// is not the publisher's loss.
func (p publication) lost() (numbers []int) {
	hasArrived := make([]bool, len(p.sent))
	for _, a := range slices.Concat(p.arrivals...) {
		hasArrived[a.number] = true
	}
	for n, call := range p.sent {
		if !hasArrived[n] && !call.hasFailed {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

// checkLosses subtracts each lost message from the first excuse after its Publish that has a rest.
func (c publisherChecker) checkLosses() {
	excuses := slices.Clone(c.publisher.unobserved)
	for _, r := range c.publisher.resumes {
		excuses = append(excuses, excuse{r.at, r.unconfirmed})
	}
	slices.SortFunc(excuses, func(a, b excuse) int { return cmp.Compare(a.at, b.at) })
	for _, n := range c.publisher.lost() {
		sentAt := c.publisher.sent[n].at
		i := slices.IndexFunc(excuses, func(e excuse) bool { return e.at >= sentAt && e.count > 0 })
		if i < 0 {
			c.found.add(ruleUnconfirmed, "message %d of %.3f s", n, sentAt.Seconds())
			continue
		}
		excuses[i].count--
	}
}

func (c publisherChecker) checkArrivals(server int) {
	report := func(r rule, a arrival) {
		sentAt := c.publisher.sent[a.number].at
		c.found.add(r, "message %d of %.3f s, at server %d at %.3f s", a.number, sentAt.Seconds(), server, a.at.Seconds())
	}
	hasArrived := make([]bool, len(c.publisher.sent))
	newest := -1
	for _, a := range c.publisher.arrivals[server] {
		switch {
		case hasArrived[a.number]:
			report(ruleOnce, a)
		case a.number < newest && !c.mayBeLate(a.number, server):
			report(ruleOrder, a)
		}
		hasArrived[a.number] = true
		newest = max(newest, a.number)
	}
}

// mayBeLate reports whether the documentation allows that message n arrives at a server after newer ones. Both of its
// exceptions need a change of servers after the message was published.
func (c publisherChecker) mayBeLate(n, server int) bool {
	return slices.ContainsFunc(c.publisher.resumes, func(move resume) bool {
		if move.from == move.to || move.at < c.publisher.sent[n].at {
			return false
		}
		return c.waitedInRoute(n, server, move) || c.waitedInPausedServer(n, move)
	})
}

// waitedInRoute reports whether the old server had message n when the publisher left, and only its route to server was slow.
func (c publisherChecker) waitedInRoute(n, server int, move resume) bool {
	at, hasArrived := c.publisher.arrivalAt(move.from, n)
	return server != move.from && hasArrived && at <= move.at+c.transit()
}

// waitedInPausedServer reports whether the publisher left a paused server, and message n appeared only after the pause.
func (c publisherChecker) waitedInPausedServer(n int, move resume) bool {
	f := c.lastFaultBefore(move.at)
	if f.kind != pause || f.server != move.from {
		return false
	}
	isBeforeEnd := func(a arrival) bool { return a.number == n && a.at < f.start+f.length }
	return !slices.ContainsFunc(slices.Concat(c.publisher.arrivals...), isBeforeEnd)
}

// arrivalAt returns the time at which message n first arrived at a server.
func (p publication) arrivalAt(server, n int) (at time.Duration, hasArrived bool) {
	i := slices.IndexFunc(p.arrivals[server], func(a arrival) bool { return a.number == n })
	if i < 0 {
		return 0, false
	}
	return p.arrivals[server][i].at, true
}
