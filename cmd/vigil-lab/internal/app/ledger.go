package app

import (
	"slices"
	"sync"
	"time"
)

// Counts describes what became of the items of one activity.
type Counts struct {
	Sent int `json:"sent"`
	// Failed counts the calls that returned an error, or never returned. Their items may have arrived.
	Failed int `json:"failed"`
	// Lost counts the other items that did not arrive within the run.
	Lost int `json:"lost"`
	// Duplicated counts the arrivals after the first one of each item.
	Duplicated int `json:"duplicated"`
	// StallMS is the longest time in which no item was completed. With StillStalled, none was completed after it, so it
	// counts only until the last item was due.
	StallMS      int64 `json:"stall_ms"`
	StillStalled bool  `json:"still_stalled"`
}

// ledger records the items of a flow. Its methods may be called concurrently.
type ledger struct {
	isCall bool // as in activity

	mu    sync.Mutex
	items []item // guarded by mu; by number
}

type item struct {
	succeeded, arrived time.Time // zero until that happens
	copies             int
}

// add returns the number of a new item.
func (l *ledger) add() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.items = append(l.items, item{})
	return len(l.items) - 1
}

func (l *ledger) succeed(n int, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.items[n].succeeded = now
}

func (l *ledger) arrive(n int, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.items[n].copies == 0 {
		l.items[n].arrived = now
	}
	l.items[n].copies++
}

// count evaluates the items, which were sent from start to end.
func (l *ledger) count(start, end time.Time) Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := Counts{Sent: len(l.items)}
	var completions []time.Time
	for _, it := range l.items {
		switch {
		case it.succeeded.IsZero():
			c.Failed++
		case it.copies == 0:
			c.Lost++
		}
		c.Duplicated += max(it.copies-1, 0)
		completed := it.arrived
		if l.isCall {
			completed = it.succeeded
		}
		if !completed.IsZero() {
			completions = append(completions, completed)
		}
	}
	slices.SortFunc(completions, time.Time.Compare)
	var longest time.Duration
	last := start
	for _, t := range completions {
		longest, last = max(longest, t.Sub(last)), t
	}
	c.StallMS = max(longest, end.Sub(last)).Milliseconds()
	c.StillStalled = end.Sub(last) > longest && len(completions) < c.Sent
	return c
}
