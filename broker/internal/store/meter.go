package store

import "math"

// Meter counts the work of the goroutine that uses a store. The store adds the work for reading, storing and
// removing messages and for searches, and its caller adds its own. So a loop can end in time even if its elements differ
// in cost: one message is in the cache, the next one needs a read from the disk, or has a thousand consumers.
//
// One unit of work is about 0.25 µs: the time to examine a small message in the cache. Unlike a clock, a meter gives
// the same result in each run.
type Meter struct {
	work int64
	// FixedBudget replaces the size of every budget, unless it is 0. With [SmallestBudget] and [NoBudget], tests check
	// that no result depends on where steps end.
	FixedBudget int
}

const (
	// Millisecond is the work that takes about a millisecond.
	Millisecond = 4000
	// SmallestBudget and NoBudget are the extreme values of Meter.FixedBudget.
	SmallestBudget, NoBudget = 1, math.MaxInt32
)

// Add counts work.
func (m *Meter) Add(work int) { m.work += int64(work) }

// Work returns all work so far.
func (m *Meter) Work() int64 { return m.work }

// Since returns the work since Work returned start.
func (m *Meter) Since(start int64) int { return int(m.work - start) }

// Limit returns the size of a budget: work, unless FixedBudget is set.
func (m *Meter) Limit(work int) int {
	if m.FixedBudget > 0 {
		return m.FixedBudget
	}
	return work
}

// Budget returns a budget for the work from now on.
func (m *Meter) Budget(work int) Budget { return Budget{m, m.work + int64(m.Limit(work))} }

// Step returns the budget for an ordinary step: about a millisecond from now on.
func (m *Meter) Step() Budget { return m.Budget(Millisecond) }

// Budget is a limit for the work that a meter counts. The zero value has no limit.
//
// A function that takes a budget does some of its work even if the budget is spent. So repeated calls always end.
type Budget struct {
	meter *Meter
	end   int64
}

// Spent reports whether the work has reached the limit.
func (b Budget) Spent() bool { return b.meter != nil && b.meter.work >= b.end }

// left returns the work that the budget still allows.
func (b Budget) left() int64 {
	if b.meter == nil {
		return math.MaxInt64
	}
	return b.end - b.meter.work
}

// Meter returns the meter that counts the store's work, see Config.Meter.
func (s *Store) Meter() *Meter { return s.cfg.Meter }
