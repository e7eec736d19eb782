package broker

//vigil:pure

import "time"

// callLimit decides how many calls of a custom Login may run at once: as many as the CPUs can finish in callBudget. Otherwise
// the calls for a crowd would share the CPUs, and all would end after their clients' timeout.
type callLimit struct {
	cpus    int
	isKnown bool          // the first call has ended, or is idle
	cpuTime time.Duration // of a recent call
	idle    int           // running calls that no longer use the CPU, for example because a query hangs
}

const (
	// maxLoginCalls is so high that a few calls that hang delay no other login. It still protects the Login's database.
	maxLoginCalls = 64
	// callBudget is an eighth of the 2 s that NATS clients wait, because a container may get only a part of its CPUs.
	callBudget = 250 * time.Millisecond
	// minCallWork is the CPU time between two checks below which a call is idle.
	minCallWork = time.Millisecond
)

func (l *callLimit) calls() int {
	if !l.isKnown {
		return 1
	}
	fitting := time.Duration(l.cpus) * callBudget / max(l.cpuTime, minCallWork)
	return min(int(fitting)+1+l.idle, maxLoginCalls) // one more call may be in a short query
}

// checkAfter returns the time until the next check whether a call is idle. All others wait for the first call.
func (l *callLimit) checkAfter() time.Duration {
	if !l.isKnown {
		return callBudget
	}
	return time.Second // in this time, each of maxLoginCalls gets a turn on a CPU
}

func (l *callLimit) recordIdle() {
	l.isKnown = true
	l.idle++
}

// recordEnd lets cpuTime rise at once, and fall slowly: a Login may refuse an unknown name without comparing a hash.
func (l *callLimit) recordEnd(cpuTime time.Duration, wasIdle bool) {
	l.isKnown = true
	l.cpuTime = max(cpuTime, l.cpuTime-l.cpuTime/8)
	if wasIdle {
		l.idle--
	}
}
