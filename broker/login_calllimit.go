package broker

//vigil:pure

import "time"

// callLimit decides how many calls of a custom Login may run at once: as many as the CPUs can finish in callBudget. Otherwise
// the calls for a crowd would share the CPUs, and all would end after their clients' timeout.
type callLimit struct {
	cpus    int
	isKnown bool          // the first call has ended, or is overdue
	cpuTime time.Duration // of a recent call
	overdue int           // running calls that probably hang, and so need no CPU
}

const (
	// maxLoginCalls is so high that a few calls that hang delay no other login. It still protects the Login's database.
	maxLoginCalls = 64
	// callBudget is a quarter of the 2 s that NATS clients wait, so the work for clients that have just left is small.
	callBudget = 500 * time.Millisecond
)

func (l *callLimit) calls() int {
	if !l.isKnown {
		return 1
	}
	fitting := time.Duration(l.cpus) * callBudget / max(l.cpuTime, time.Millisecond)
	return min(max(int(fitting), 2)+l.overdue, maxLoginCalls)
}

// overdueAfter returns the time after which a call that begins now is overdue. All others wait for the first call.
func (l *callLimit) overdueAfter() time.Duration {
	if !l.isKnown {
		return callBudget
	}
	return 4 * callBudget
}

func (l *callLimit) recordOverdue() {
	l.isKnown = true
	l.overdue++
}

// recordEnd lets cpuTime rise at once, and fall slowly: a Login may refuse an unknown name without comparing a hash.
func (l *callLimit) recordEnd(cpuTime time.Duration, wasOverdue bool) {
	l.isKnown = true
	l.cpuTime = max(cpuTime, l.cpuTime-l.cpuTime/8)
	if wasOverdue {
		l.overdue--
	}
}
