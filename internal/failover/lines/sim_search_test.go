package lines_test

import (
	"slices"

	"vigil/internal/failover/search"
)

// finder does the work of a search.Search with the real plan.
type finder struct {
	*host
	plan    *search.Plan
	next    timer
	accepts func(*server) bool
	found   func(*server) // nil unless it runs

	runs      int
	result    *server
	isRefused bool
}

func (h *host) newFinder(r search.Request, accepts func(*server) bool) *finder {
	timing := search.Timing{Base: search.DefaultBase, Spread: search.MoveSpread}
	if !h.config.Adopts && r.Reason != search.ForAlways {
		timing = search.CandidateTiming(4 * h.script.link)
	}
	f := &finder{host: h, plan: search.NewPlan(r, timing, h.now(), h.rand), accepts: accepts}
	f.next = timer{clock: &h.clock, f: f.beginDue}
	return f
}

func anyServer(*server) bool { return true }

func (f *finder) run(found func(*server)) {
	if f.found != nil {
		f.violate("actions", "Search while a search runs")
	}
	if f.result != nil {
		f.plan.Fail(f.result.id.Address, search.Unfinished, f.now())
	}
	f.found, f.runs = found, f.runs+1
	f.beginDue()
}

func (f *finder) beginDue() {
	var targets []search.Target
	for _, s := range f.order {
		targets = append(targets, search.Target{Address: s.id.Address})
	}
	for f.found != nil {
		t, at, ok := f.plan.Next(targets)
		if !ok || at.After(f.now()) {
			f.next.set(at)
			return
		}
		f.try(f.order[slices.Index(targets, t)])
	}
}

// try makes an attempt, which needs two round trips.
func (f *finder) try(s *server) {
	run := f.runs
	f.plan.Begin(s.id.Address, f.now())
	isWanted := func() bool { return f.found != nil && f.runs == run }
	fail := func(o search.Outcome) {
		if isWanted() {
			f.logf("an attempt at %s fails", s.id.Address)
			f.plan.Fail(s.id.Address, o, f.now())
			f.beginDue()
		}
	}
	f.after(4*f.script.link, func() {
		switch {
		case !isWanted():
		case s.has(powerLoss, isolate, cut, cutUp, cutDown):
			f.after(search.FirstProgressTimeout, func() { fail(search.NoAnswer) })
		case s.has(kill, lameDuck):
			fail(search.NotListening)
		case s.isPaused():
			f.plan.Connected()
			f.after(search.FirstProgressTimeout, func() { fail(search.NoInfo) })
		case f.isActive(refuseLogins):
			f.logins, f.isRefused = f.logins+1, true
			fail(search.Rejected)
		case !f.accepts(s):
			f.logins++
			fail(search.Unsuitable)
		default:
			found := f.found
			f.logins, f.found, f.result, f.isRefused = f.logins+1, nil, s, false
			f.loggedInAt = f.elapsed
			f.plan.EndAll()
			found(s)
		}
	})
}

func (h *host) tryFirst(s *server) { h.order = slices.Insert(h.orderWithout(s), 0, s) }
func (h *host) tryLast(s *server)  { h.order = append(h.orderWithout(s), s) }

func (h *host) orderWithout(s *server) []*server {
	return slices.DeleteFunc(h.order, func(other *server) bool { return other == s })
}

func (h *host) startSearch(r search.Request, accepts func(*server) bool, found func(*server)) {
	if h.search == nil {
		h.tryLast(h.own.server)
		h.search = h.newFinder(r, accepts)
	}
	h.search.run(found)
}

func (h *host) stopSearch() {
	if h.search != nil {
		h.search.found, h.search = nil, nil
	}
}
