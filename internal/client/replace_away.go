package client

//vigil:pure

import (
	"time"
)

const (
	// awayMemory is how long JetStream counts as away after the last report. Callers try again sooner than that.
	awayMemory = 6 * time.Second
	// The waits between two checks at another server grow from minCheckWait to maxCheckWait. Each check costs a login.
	minCheckWait = time.Second
	maxCheckWait = 8 * time.Second
)

// awayState records that JetStream does not answer, and limits the rate of the checks at other servers.
type awayState struct {
	first, last time.Time // of the reports; zero while JetStream answers
	nextCheck   time.Time
	checkWait   time.Duration // the wait after the last check
}

// report records a failed request.
func (a *awayState) report(now time.Time) {
	if a.since(now).IsZero() {
		a.first = now
	}
	a.last = now
}

// end records that JetStream answers. The limit for the checks stays: another stream may still be away.
func (a *awayState) end() { a.first, a.last = time.Time{}, time.Time{} }

// since returns since when JetStream is away, or the zero time.
func (a *awayState) since(now time.Time) time.Time {
	if now.Sub(a.last) >= awayMemory {
		return time.Time{}
	}
	return a.first
}

func (a *awayState) isCheckDue(now time.Time) bool { return !now.Before(a.nextCheck) }

// checked records the end of a check.
func (a *awayState) checked(now time.Time) {
	if now.Sub(a.nextCheck) > 2*maxCheckWait { // the last check was for an earlier failure
		a.checkWait = 0
	}
	a.checkWait = min(max(2*a.checkWait, minCheckWait), maxCheckWait)
	a.nextCheck = now.Add(a.checkWait)
}
