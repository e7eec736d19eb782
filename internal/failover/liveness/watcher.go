package liveness

import (
	"sync"
	"sync/atomic"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
)

// Conn is the connection that a Watcher watches. Its methods must not do I/O, and must not wait for a lock that a
// blocked write can hold.
type Conn interface {
	// Detector returns a new detector for this connection.
	Detector() heartbeat.Detector
	// Facts returns the unanswered PINGs, and what the reader and the writer do. The Watcher adds the data of the Socket.
	Facts(now time.Time) ConnFacts
	// Apply sends a PING if d.Ping is set, and emits the events.
	Apply(d Decision, now time.Time)
}

// Watcher detects when a connection is stale. It collects the facts, lets Check decide, and applies the decision. It
// needs no lock that is held during I/O, so it detects a stale connection in time even while a write is blocked.
type Watcher struct {
	// Fixed before the first Run.
	Conn      Conn
	Socket    *Socket
	Heartbeat heartbeat.Method
	Align     bool // check a healthy connection at the same moments as others, to save CPU time: see aligned

	HoldsMessages bool // the client holds what is published during an outage, until AwaitRecovery returns

	check Check
}

// Run returns the reason as soon as the connection is stale, or nil when the channel gone is closed. If data arrives
// after that, the connection is not stale any more: call Run again.
func (w *Watcher) Run(gone <-chan struct{}) *connection.Loss {
	w.check.Bound = w.Heartbeat.Bound()
	w.check.routes.since = w.Socket.routesLag() // a spare line has had another Watcher
	w.check.Restart(w.Conn.Detector(), time.Now(), w.check.detector != nil)
	cfg, hasFixedTimes := w.Heartbeat.(heartbeat.Config)
	idle := cfg.WithDefaults().Idle
	eager := hasFixedTimes && cfg.Nearer() // with this heartbeat, arriving data may make the next check due earlier
	w.Socket.onData.wake.Store(eager)
	timer := newCheckTimer(func(heard time.Time) time.Time { return w.align(heard.Add(idle), heard) })
	w.Socket.onData.timer.Store(timer)
	defer w.Socket.onData.timer.Store(nil)
	for {
		select {
		case <-gone:
			return nil
		case <-w.Socket.wake:
		case <-timer.planned.C:
		case <-timer.postponed.C:
		}
		now := time.Now()
		f := w.Conn.Facts(now)
		f.Now = now
		w.Socket.addFacts(&f)
		d := w.check.Step(f)
		w.Socket.setRoutesLagSince(w.check.RoutesLagSince())
		// The PONG can arrive before Apply returns, so the timer is set first.
		timer.set(w.align(d.Next, d.Evidence.LastHeard), hasFixedTimes && d.OnlyAwaitsData)
		w.Conn.Apply(d, now)
		if d.Loss != nil {
			return d.Loss
		}
		wakeOnData := eager || d.State == heartbeat.StateSuspect
		if w.Socket.onData.wake.Swap(wakeOnData) != wakeOnData && w.Socket.LastHeard().After(f.LastByte) {
			w.Socket.WakeWatcher() // the data arrived before onData.wake was set
		}
	}
}

// AwaitByte waits until data arrives after the time since, or until gone is closed. No Watcher may run meanwhile.
func (s *Socket) AwaitByte(since time.Time, gone <-chan struct{}) {
	s.onData.wake.Store(true)
	for !s.LastHeard().After(since) {
		select {
		case <-gone:
			return
		case <-s.wake:
		}
	}
}

// checkTimer wakes a Watcher for its next check. Waking the process is most of the cost of an idle connection. So the
// reader postpones the check that would only find that the PONG has arrived.
type checkTimer struct {
	// Fixed after construction. At most one of the timers runs. There are two, because Go still wakes a thread at the old
	// time of a timer that was reset to a later one.
	planned, postponed *time.Timer
	nextPing           func(heard time.Time) time.Time // when a silence that begins at heard needs its first check

	mu          sync.Mutex  // keeps a late reader from stopping the timer of a later check
	mayPostpone atomic.Bool // changed with mu
}

// newCheckTimer returns a timer whose first check is due now.
func newCheckTimer(nextPing func(heard time.Time) time.Time) *checkTimer {
	t := &checkTimer{planned: time.NewTimer(0), postponed: time.NewTimer(time.Hour), nextPing: nextPing}
	t.postponed.Stop()
	return t
}

// set plans the next check. If mayPostpone is set, the check is needed only if no data arrives before it.
func (t *checkTimer) set(at time.Time, mayPostpone bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mayPostpone.Store(mayPostpone)
	t.postponed.Stop()
	t.planned.Reset(time.Until(at))
}

// handleData is called by the reader for data that has arrived at the time heard.
func (t *checkTimer) handleData(heard time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.mayPostpone.Load() {
		return
	}
	t.mayPostpone.Store(false)
	t.planned.Stop()
	t.postponed.Reset(time.Until(t.nextPing(heard)))
}

// align returns the time for a check that is due at next.
func (w *Watcher) align(next, lastHeard time.Time) time.Time {
	cfg, hasFixedTimes := w.Heartbeat.(heartbeat.Config)
	if !w.Align || !hasFixedTimes {
		return next
	}
	return aligned(next, lastHeard, cfg.WithDefaults())
}

// epoch is the time from which all Watchers of this process count their ticks.
var epoch = time.Now()

// maxTick limits the time by which aligned delays a check.
const maxTick = 20 * time.Millisecond

// aligned delays the check at next until the next tick that all Watchers share. Waking a sleeping thread costs more CPU
// time than the check and its PING, and with shared ticks the process wakes once for many connections.
//
// A dead server is not detected later: the heartbeat's times count from lastHeard, and checks are exact from the moment
// at which the first PING is overdue. A tick is far shorter than half an Interval, which the detector would take for a
// pause of this process.
func aligned(next, lastHeard time.Time, cfg heartbeat.Config) time.Time {
	tick := min(cfg.Interval/16, cfg.Idle/16, maxTick)
	delayed := next.Add((tick - next.Sub(epoch)%tick) % tick)
	if delayed.Sub(lastHeard) >= cfg.Idle+cfg.Interval {
		return next
	}
	return delayed
}

// Learned keeps the measurements of a connection's detector for the next connection to the same server.
type Learned struct {
	Last   heartbeat.Learner // the detector of the last connection, or nil if it does not learn
	server ServerID
}

// Detector returns the detector for a connection whose last data arrived at heard. If the previous connection was to
// the same address, the new detector starts with its measurements. The server's ID may be unknown.
func (l *Learned) Detector(m heartbeat.Method, server ServerID, heard time.Time) heartbeat.Detector {
	var d heartbeat.Detector
	if l.Last != nil && l.server.Address == server.Address {
		hasRestarted := l.server.ID != "" && server.ID != "" && l.server.ID != server.ID
		if hasRestarted {
			l.Last.Resumed(heard) // the unanswered PINGs were no false alarm, so they must not count
		}
		d = l.Last.Successor(heard)
	} else {
		d = m.Detector(heard)
	}
	// l.Last may be used only after the connection has ended. Until then, only its watcher uses the detector.
	l.Last, _ = d.(heartbeat.Learner)
	l.server = server
	return d
}
