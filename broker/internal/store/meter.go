package store

// Meter counts the work of the goroutine that uses a store. The store adds the work for reading, storing and
// removing messages and for searches, and its caller adds its own. So a loop can end in time even if its elements differ
// in cost: one message is in the cache, the next one needs a read from the disk, or has a thousand consumers.
//
// The unit is a step of [Stream.Next], about 0.25 µs. Unlike a clock, a meter gives the same result in each run.
type Meter struct{ steps int64 }

// Millisecond is the number of steps that take about a millisecond.
const Millisecond = 4000

// Add counts work.
func (m *Meter) Add(steps int) { m.steps += int64(steps) }

// Steps returns all work so far.
func (m *Meter) Steps() int64 { return m.steps }

// Since returns the work since Steps returned start.
func (m *Meter) Since(start int64) int { return int(m.steps - start) }

// Budget returns a budget for the work from now on.
func (m *Meter) Budget(steps int) Budget { return Budget{m, m.steps + int64(steps)} }

// Budget is a limit for the work that a meter counts. The zero value has no limit.
type Budget struct {
	meter *Meter
	end   int64
}

// Spent reports whether the work has reached the limit.
func (b Budget) Spent() bool { return b.meter != nil && b.meter.steps >= b.end }

// Meter returns the meter that counts the store's work, see Config.Meter.
func (s *Store) Meter() *Meter { return s.cfg.Meter }
