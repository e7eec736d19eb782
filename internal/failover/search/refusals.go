package search

//vigil:pure

import (
	"slices"
	"time"
)

// refusalMemory is how long a refusal counts although its address does not answer. A load balancer may pass every second
// connection to a dead server. The time covers a round with ten silent addresses, and the backoff.
const refusalMemory = 30 * time.Second

// refusals remembers the servers that answer, but accept no login.
type refusals struct {
	list []refusal // at most one for each address, the latest last
}

type refusal struct {
	target Target
	err    error
	at     time.Time
}

// addFailure records the end of an attempt.
func (r *refusals) addFailure(t Target, f Failure, now time.Time) {
	switch f.Outcome {
	case Rejected, NoRoom:
		r.forget(t, now)
		r.list = append(r.list, refusal{target: t, err: f.Err, at: now})
	case Unsuitable: // behind a load balancer, another server at this address may still refuse
	default:
		r.forget(t, now.Add(-refusalMemory))
	}
}

// forget removes the refusal of t, unless it is later than until.
func (r *refusals) forget(t Target, until time.Time) {
	r.list = slices.DeleteFunc(r.list, func(old refusal) bool {
		return old.target.Address == t.Address && !old.at.After(until)
	})
}

// keepOnly forgets the addresses that are no targets any more. No attempt would do that.
func (r *refusals) keepOnly(targets []Target) {
	r.list = slices.DeleteFunc(r.list, func(old refusal) bool {
		return !slices.ContainsFunc(targets, func(t Target) bool { return t.Address == old.target.Address })
	})
}

// latest returns the zero refusal if no server has refused.
func (r *refusals) latest() refusal {
	if len(r.list) == 0 {
		return refusal{}
	}
	return r.list[len(r.list)-1]
}
