package liveness

import (
	"net"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
)

// Conn is the connection that a Watcher watches. Its methods must not do I/O, and must not wait for a lock that a
// blocked write can hold.
type Conn interface {
	// Detector returns a new detector for this connection.
	Detector() heartbeat.Detector
	// Facts returns the fields of Facts up to Suspended. The Watcher sets the rest.
	Facts(now time.Time) Facts
	// Apply sends a PING if d.Ping is set, and emits the events.
	Apply(d Decision, now time.Time)
}

// Watcher detects when a connection is stale. It collects the facts, lets Check decide, and applies the decision. It
// needs no lock that is held during I/O, so it detects a stale connection in time even while a write is blocked.
type Watcher struct {
	// Fixed before the first Run.
	Conn      Conn
	Transport net.Conn
	Activity  *Activity
	Heartbeat heartbeat.Method
	Bound     time.Duration // the time without a sign of life after which Heartbeat finds a connection stale
	Align     bool          // check a healthy connection at the same moments as others, to save CPU time: see aligned

	check Check
}

// Run returns the reason as soon as the connection is stale, or nil when the channel gone is closed. If data arrives
// after that, the connection is not stale any more: call Run again.
func (w *Watcher) Run(gone <-chan struct{}) *connection.Loss {
	w.check.Bound = w.Bound
	w.check.routes.since = w.Activity.RoutesLagSince() // a spare line has had another Watcher
	w.check.Restart(w.Conn.Detector(), time.Now(), w.check.detector != nil)
	cfg, hasFixedTimes := w.Heartbeat.(heartbeat.Config)
	idle := cfg.WithDefaults().Idle
	eager := hasFixedTimes && cfg.Nearer() // with this heartbeat, arriving data may make the next check due earlier
	w.Activity.onData.wake.Store(eager)
	timer := newCheckTimer(func(heard time.Time) time.Time { return w.align(heard.Add(idle), heard) })
	w.Activity.onData.timer.Store(timer)
	defer w.Activity.onData.timer.Store(nil)
	for {
		select {
		case <-gone:
			return nil
		case <-w.Activity.wake:
		case <-timer.planned.C:
		case <-timer.postponed.C:
		}
		now := time.Now()
		f := w.Conn.Facts(now)
		f.Now, f.LastByte, f.Sent = now, w.Activity.LastHeard(), w.Activity.Sent.Load()
		f.TCP, f.ServerBuffer = tcpInfo(w.Transport, w.Activity)
		d := w.check.Step(f)
		w.Activity.setRoutesLagSince(w.check.RoutesLagSince())
		// The PONG can arrive before Apply returns, so the timer is set first.
		timer.set(w.align(d.Next, d.Evidence.LastHeard), hasFixedTimes && d.OnlyAwaitsData)
		w.Conn.Apply(d, now)
		if d.Loss != nil {
			return d.Loss
		}
		wakeOnData := eager || d.State == heartbeat.StateSuspect
		if w.Activity.onData.wake.Swap(wakeOnData) != wakeOnData && w.Activity.LastHeard().After(f.LastByte) {
			w.Activity.WakeWatcher() // the data arrived before onData.wake was set
		}
	}
}

// align returns the time for a check that is due at next.
func (w *Watcher) align(next, lastHeard time.Time) time.Time {
	cfg, hasFixedTimes := w.Heartbeat.(heartbeat.Config)
	if !w.Align || !hasFixedTimes {
		return next
	}
	return aligned(next, lastHeard, cfg.WithDefaults())
}
