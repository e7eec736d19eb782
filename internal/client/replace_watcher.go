package client

import (
	"cmp"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/client/liveness"
)

// watcher is the goroutine that watches the own line. It is a liveness.Conn.
type watcher struct {
	*conn
	client *Client
}

// run checks that the server is alive, until the connection ends. It closes a stale
// connection unless mayRecover returns true.
func (w watcher) run() {
	w.watch.echoDue = w.login.confirmedAt.Add(w.core.cfg.RoutedProbe)
	detection := liveness.Watcher{Conn: w, Transport: w.nc, Activity: w.Activity, Heartbeat: w.core.cfg.Heartbeat, Bound: w.core.cfg.Heartbeat.Bound()}
	detection.Align = liveness.IsKernelSocket(w.nc) // tests in virtual time rely on exact times
	for {
		loss := detection.Run(w.closed)
		if loss == nil {
			return
		}
		if !w.mayRecover(loss) {
			w.abandon(loss)
			return
		}
		w.core.mu.Lock()
		w.watch.staleFrom = w.deafFrom()
		w.core.mu.Unlock()
		w.reportHealth(loss)
		isAlive := detection.AwaitRecovery(loss, w.closed, nil)
		if !isAlive {
			return
		}
		w.reportHealth(nil)
	}
}

// mayRecover reports whether a stale connection stays open, in case data arrives again. It does not stay open with
// Config.NoStandby, or in these cases:
//
//   - KeepUnconfirmed is set without Resend. EventLost then contains the messages that may be lost, and they must not
//     be confirmed after that.
//   - The server does not receive our data (CauseUnheard), and our kernel does not report TCP acknowledgements. Only
//     an acknowledgement would show that the connection works again.
func (w watcher) mayRecover(loss *connection.Loss) bool {
	cfg := &w.core.cfg
	canDetectRecovery := loss.Cause != connection.CauseUnheard || loss.TCP.Known
	mayConfirmLater := cfg.KeepUnconfirmed == 0 || cfg.Resend
	return loss.Cause.Stale() && canDetectRecovery && mayConfirmLater && !cfg.NoStandby
}

// reportHealth sends the supervisor the reason why the connection is stale, or nil if it is alive again. A late
// supervisor must get both reports: the server may have lost its routes in between.
func (w watcher) reportHealth(loss *connection.Loss) {
	select {
	case w.watch.health <- loss:
	case <-w.closed:
	}
}

// Detector returns a new detector.
func (w watcher) Detector() heartbeat.Detector {
	cl := w.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.learned.Detector(cl.cfg.Heartbeat, w.server.address, w.LastHeard())
}

// Facts returns the state of the connection's PINGs and of its reader, and requests an echo probe if one is due.
func (w watcher) Facts(now time.Time) liveness.Facts {
	cl := w.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	f := liveness.Facts{Reading: !w.Busy.Load(), Suspended: cl.cfg.Suspended(), Pings: liveness.Pings{
		Last: w.tracker.pingedAt, Unanswered: len(w.tracker.waiting), Oldest: w.tracker.oldestPingAt(),
		Answers: w.tracker.takeAnswers(), Received: w.Received.Load() - w.tracker.pongs.Received,
	}, Unheard: w.watch.unheard}
	w.watch.unheard = nil
	f.HasProxy = w.tracker.path.HasProxy()
	f.IsWaiting = !w.control.ping.IsZero()
	if f.Unanswered > 0 {
		f.OldestEnd = cmp.Or(w.tracker.waiting[0].end, liveness.NotWritten)
		f.IsWaiting = f.IsWaiting || w.tracker.waiting[f.Unanswered-1].end == 0
	}
	if every := cl.cfg.RoutedProbe; every > 0 {
		if !now.Before(w.watch.echoDue) {
			w.watch.echoDue = now.Add(every)
			if cl.own == w.conn && w.out.leaving == nil {
				w.control.echo = true
				w.wakeWriter()
			}
		}
		f.Wake = w.watch.echoDue
	}
	return f
}

// Apply carries out a decision of the watcher: it requests a PING, updates the status, and emits events.
func (w watcher) Apply(d liveness.Decision, now time.Time) {
	cl := w.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.own != w.conn {
		return // not in use any more
	}
	cl.status.Evidence, cl.status.Promise = d.Evidence, d.Promise
	if d.Ping {
		w.requestPing()
		if d.Evidence.Probes > 0 && cl.mayDoubt.Load() && cl.silence.Doubt(w.LastHeard(), now, w.tracker.answered).WasFlowing() {
			signal(cl.wake) // a late PONG may cause a doubt
		}
	}
	switch {
	case d.State == heartbeat.StateSuspect && cl.status.State == connection.StateConnected:
		cl.dialer.recordReplaced(w.conn)
		cl.setState(connection.StateSuspect, now)
	case d.State == heartbeat.StateAlive && cl.status.State == connection.StateSuspect:
		cl.setState(connection.StateConnected, now)
	}
	for _, e := range d.Events {
		e.Server = w.server.String()
		cl.events.Emit(e)
	}
}
