package randomfaults

//vigil:pure

import (
	"fmt"
	"slices"
	"time"
)

// rule is a promise of the documentation.
type rule string

const (
	noRule        rule = ""
	ruleProtected rule = "a subscription that was protected when a fault began misses nothing"
	ruleReported  rule = "a missed message is in a deaf window, or from the failed server with PublishersAtRisk"
	ruleWindowEnd rule = "a deaf window does not end too early"
	ruleHarmless  rule = "a fault that costs plain nats.go nothing costs nothing, unless the documentation names it"
	ruleOnce      rule = "no message arrives twice"
	ruleOrder     rule = "the messages of a publisher stay in order"
	ruleCount     rule = "the count of equal messages is off by at most their rate times the lag between the lines"
	ruleEnd       rule = "MaxMessages, Unsubscribe and Drain end a subscription"
	ruleRecovery  rule = "after the faults, a client works with all servers, and is protected again"
	ruleNoLeak    rule = "no connection is left over"
)

const (
	// nearWindow is the time after a window in which a missed message breaks ruleWindowEnd, and not ruleReported.
	nearWindow = 250 * time.Millisecond
	// A client may leave its server in a cut or a pause of this length. TCP's backoff makes the silence longer than the cut.
	longCut   = 1200 * time.Millisecond
	longPause = 6 * time.Second
)

// violations has a description of each violation, by rule.
type violations map[rule][]string

func (v violations) add(r rule, format string, args ...any) {
	if r != noRule {
		v[r] = append(v[r], fmt.Sprintf(format, args...))
	}
}

// checker applies the rules to one client.
type checker struct {
	history
	client observation
	found  violations
}

func check(h history, client observation) violations {
	c := checker{h, client, violations{}}
	c.checkEnd()
	if h.load.hasEqualMessages() {
		c.checkCount()
		return c.found
	}
	for _, server := range h.publishers {
		sent := slices.DeleteFunc(slices.Clone(h.sent), func(m message) bool { return m.server != server })
		c.checkSequence(sent, client.lasting, true)
		for _, sub := range client.short {
			c.checkSequence(sent, sub, false)
		}
	}
	return c.found
}

func (c checker) checkEnd() {
	for _, sub := range c.client.short {
		if sub.isStuck {
			c.found.add(ruleEnd, "a subscription has not ended")
		}
		if sub.maxMessages > 0 && len(sub.payloads) > sub.maxMessages {
			c.found.add(ruleEnd, "%d messages with MaxMessages(%d)", len(sub.payloads), sub.maxMessages)
		}
	}
	if c.client.problem != "" {
		c.found.add(ruleRecovery, "%s", c.client.problem)
	} else if want := c.client.kind.lines(); c.client.connections != want {
		c.found.add(ruleNoLeak, "%d connections, want %d", c.client.connections, want)
	}
}

// checkSequence compares the distinct messages of one publisher with those that a subscription has received.
func (c checker) checkSequence(sent []message, sub reception, isLasting bool) {
	report := func(r rule, m message) {
		c.found.add(r, "message %s of %.3f s (lasting subscription: %v)", m.payload, m.at.Seconds(), isLasting)
	}
	positions := map[string]int{}
	for i, m := range sent {
		positions[m.payload] = i
	}
	arrived := make([]bool, len(sent))
	oldest, newest := len(sent), -1
	for _, payload := range sub.payloads {
		i, isOfPublisher := positions[payload]
		switch {
		case !isOfPublisher:
			continue
		case arrived[i]:
			report(ruleOnce, sent[i])
		case i < newest:
			report(ruleOrder, sent[i])
		}
		arrived[i], oldest, newest = true, min(oldest, i), max(newest, i)
	}
	for i, m := range sent {
		wasSubscribed := isLasting || oldest < i && i < newest
		if wasSubscribed && !arrived[i] {
			report(c.ruleAgainstLoss(m, isLasting), m)
		}
	}
}

// checkCount is for equal messages. It is unknown which of them are missing, so it accepts as many as the rules allow.
func (c checker) checkCount() {
	balance, allowed := map[string]int{}, 0
	for _, m := range c.sent {
		balance[m.payload]--
		if c.ruleAgainstLoss(m, true) == noRule {
			allowed++
		}
	}
	for _, payload := range c.client.lasting.payloads {
		balance[payload]++
	}
	tooFew, tooMany := 0, 0
	for _, n := range balance {
		tooFew += max(0, -n)
		tooMany += max(0, n)
	}
	tolerance := len(c.applied) * (1 + int(2*c.lag/interval))
	if tooFew > allowed+tolerance || tooMany > tolerance {
		c.found.add(ruleCount, "%d too few and %d too many; the reports explain %d too few", tooFew, tooMany, allowed)
	}
}

// ruleAgainstLoss returns the rule that the client breaks if it misses m. Protection counts only for the lasting
// subscription, because a short one may have begun during the fault.
func (c checker) ruleAgainstLoss(m message, isLasting bool) rule {
	arrival := m.at + c.transit()
	cause := c.lastFaultBefore(arrival)
	isInWindow := func(extension time.Duration) bool {
		return slices.ContainsFunc(c.client.windows, func(w window) bool { return w.from <= arrival && m.at <= w.to+extension })
	}
	wasProtected := isLasting && slices.Contains(cause.protected, c.client.kind) && cause.kind != cutRoutes
	wasWarned := slices.ContainsFunc(c.client.publishersAtRisk, func(at time.Duration) bool { return at > cause.start })
	mayLose := cause.mayCostMessages(c.client.kind)
	switch {
	case m.isUnsure:
		return noRule
	case wasProtected:
		return ruleProtected
	case mayLose && (isInWindow(0) || wasWarned && m.server == cause.server):
		return noRule
	case isInWindow(0):
		return ruleHarmless
	case isInWindow(nearWindow):
		return ruleWindowEnd
	}
	return ruleReported
}

// transit returns the longest time that a message needs without a fault.
func (h history) transit() time.Duration { return 100*time.Millisecond + 2*h.lag }

// lastFaultBefore returns the zero value before the first fault.
func (h history) lastFaultBefore(at time.Duration) (last appliedFault) {
	for _, f := range h.applied {
		if f.start <= at {
			last = f
		}
	}
	return last
}

// mayCostMessages reports whether the documentation allows a client without protection to miss messages in f.
func (f plannedFault) mayCostMessages(client clientKind) bool {
	switch f.kind {
	case powerLoss, kill:
		return true
	case lameDuck:
		return client.usesNATSGo()
	case pause:
		return f.length >= longPause
	case isolation, cutClients, cutToServer, cutFromServer:
		return f.length >= longCut
	}
	return false
}
