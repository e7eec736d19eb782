package lines

import (
	"slices"
	"time"

	"vigil/internal/base/wait"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/search"
)

// Runner is the part of a driver that the clients, the guard and the proxy share. It gathers the facts of the own line's
// socket, steps the machine, sets the timer, and carries out the actions that need only that socket. It is not safe for
// concurrent use.
type Runner struct {
	machine    *Machine
	pausedWait time.Duration
	timer      *time.Timer
}

// NewRunner returns a runner without lines. pausedWait is the user's setting. The driver must send a Tick when timer fires.
func NewRunner(cfg Config, pausedWait time.Duration, timer *time.Timer) *Runner {
	return &Runner{machine: New(cfg), pausedWait: pausedWait, timer: timer}
}

// Step completes e.Facts, passes e to the machine, and returns the actions that are left for the driver. own is the socket
// of the own line, or nil without one.
func (r *Runner) Step(now time.Time, e *Event, own *liveness.Socket) []Action {
	if own != nil {
		r.addSocketFacts(now, e, own)
	}
	actions, next := r.machine.Step(now, *e)
	wait.SetTimer(r.timer, next)
	for _, a := range actions {
		switch a.Kind {
		case KeepAlive:
			own.KeepAlive(a.Loss)
		case SetDialResult:
			own.Dials.SetResult(a.Dial)
		}
	}
	return slices.DeleteFunc(actions, func(a Action) bool { return a.Kind == KeepAlive || a.Kind == SetDialResult })
}

// addSocketFacts does nothing unless the line is stale: the machine needs them only then, and they cost system calls.
func (r *Runner) addSocketFacts(now time.Time, e *Event, own *liveness.Socket) {
	loss := r.machine.outage.loss
	switch {
	case e.Kind == Stale:
		loss = e.Loss
	case !r.machine.isStale():
		return
	}
	f := &e.Facts
	f.TCP = own.TCP()
	f.IsRecovering = f.HasUnreadData || own.IsRecovering(loss, f.TCP, now)
	f.HasOnlyOldData = own.HasOnlyOldData(loss, f.TCP, now)
	f.PausedWait = own.Path().PausedWait(r.pausedWait)
	f.NeedsDials = own.NeedsDials()
	f.AcceptedAt = own.Dials.AcceptedAt()
	f.IsOrphaned = own.Dials.IsOrphaned(own.Conn, now)
	f.NeedsQueued = r.NeedsQueued(own, f.HasLiveSubs)
}

// NeedsQueued returns DriverFacts.NeedsQueued.
func (r *Runner) NeedsQueued(own *liveness.Socket, hasLiveSubs bool) bool {
	h := liveness.Holder{PausedWait: r.pausedWait, IsLibrary: !r.machine.cfg.Adopts, HasLiveSubs: hasLiveSubs}
	h.HasLocalProxy = own.Path().HasLocalProxy()
	return h.NeedsQueued()
}

// Pace is Machine.Pace.
func (r *Runner) Pace() search.Pace { return r.machine.Pace() }

// IsReplacing is Machine.IsReplacing.
func (r *Runner) IsReplacing() bool { return r.machine.IsReplacing() }
