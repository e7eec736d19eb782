package client

import (
	"cmp"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/client/liveness"
)

// watch is the watcher's goroutine. It checks that the server is alive, until the connection ends. It closes a stale
// connection unless mayRecover returns true.
func (c *conn) watch() {
	c.echoDue = c.confirmedAt.Add(c.client.cfg.RoutedProbe)
	w := liveness.Watcher{Conn: c, Transport: c.nc, Activity: c.Activity, Heartbeat: c.client.cfg.Heartbeat, Bound: c.client.cfg.Heartbeat.Bound()}
	for {
		loss := w.Run(c.closed)
		if loss == nil {
			return
		}
		if !c.mayRecover(loss) {
			c.abandon(loss)
			return
		}
		c.client.mu.Lock()
		c.staleFrom = c.deafFrom()
		c.client.mu.Unlock()
		c.reportHealth(loss)
		if loss.Cause == connection.CauseUnheard {
			c.awaitAck(loss.TCP.Acked)
		} else {
			c.AwaitByte(loss.Evidence.LastHeard, c.closed)
		}
		if c.isClosed() {
			return
		}
		c.reportHealth(nil)
	}
}

// mayRecover reports whether a stale connection stays open, in case data arrives again. It does not stay open with
// Config.NoStandby, or in these cases:
//
//   - KeepUnconfirmed is set without Resend. EventLost then contains the messages that may be lost, and they must not
//     be confirmed after that.
//   - The server does not receive our data (CauseUnheard), and our kernel does not report TCP acknowledgements. Only
//     an acknowledgement would show that the connection works again.
func (c *conn) mayRecover(loss *connection.Loss) bool {
	cfg := &c.client.cfg
	canDetectRecovery := loss.Cause != connection.CauseUnheard || loss.TCP.Known
	mayConfirmLater := cfg.KeepUnconfirmed == 0 || cfg.Resend
	return loss.Cause.Stale() && canDetectRecovery && mayConfirmLater && !cfg.NoStandby
}

// awaitAck waits until the server's kernel acknowledges more than acked bytes, or the connection has ended.
func (c *conn) awaitAck(acked int64) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for c.TCP().Acked <= acked {
		select {
		case <-c.closed:
			return
		case <-tick.C:
		}
	}
}

// reportHealth sends the supervisor the reason why the connection is stale, or nil if it is alive again.
func (c *conn) reportHealth(loss *connection.Loss) {
	select {
	case <-c.health: // the supervisor has not received the last report, which this one cancels
	default:
		c.health <- loss // does not block: only watch sends
	}
}

// Detector returns a new detector for c.
func (c *conn) Detector() heartbeat.Detector {
	cl := c.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.learned.Detector(cl.cfg.Heartbeat, c.server.address, c.LastHeard())
}

// TCP returns the kernel's information about the connection.
func (c *conn) TCP() connection.TCPEvidence { return liveness.TCPInfo(c.nc, c.Activity) }

// Facts returns the state of the connection's PINGs and of its reader, and requests an echo probe if one is due.
func (c *conn) Facts(now time.Time) liveness.Facts {
	cl := c.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	f := liveness.Facts{Reading: !c.Busy.Load(), Suspended: cl.cfg.suspended(), Pings: liveness.Pings{
		Last: c.tracker.pingedAt, Unanswered: len(c.tracker.waiting), Oldest: c.tracker.oldestPingAt(),
		Answers: c.tracker.takeAnswers(), Received: c.Received.Load() - c.tracker.pongs.Received,
	}, Unheard: c.unheard}
	c.unheard = nil
	if f.Unanswered > 0 {
		f.OldestEnd = cmp.Or(c.tracker.waiting[0].end, liveness.NotWritten)
	}
	if every := cl.cfg.RoutedProbe; every > 0 {
		if !now.Before(c.echoDue) {
			c.echoDue = now.Add(every)
			if cl.conn == c && c.leaving == nil {
				c.control.echo = true
				c.wakeWriter()
			}
		}
		f.Wake = c.echoDue
	}
	return f
}

// oldestPing returns when the oldest unanswered PING was sent. It returns the zero time if all are answered, or until
// lenientUntil. mu is held.
func (c *conn) oldestPing(now time.Time) time.Time {
	if now.Before(c.lenientUntil) {
		return time.Time{}
	}
	return c.tracker.oldestPingAt()
}

// Apply carries out a decision of the watcher: it requests a PING, updates the status, and emits events.
func (c *conn) Apply(d liveness.Decision, now time.Time) {
	cl := c.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.conn != c {
		return // not in use any more
	}
	cl.lastStatus.Evidence, cl.lastStatus.Promise = d.Evidence, d.Promise
	if d.Ping {
		c.requestPing()
		if d.Evidence.Probes > 0 && cl.silence.isOn.Load() && cl.silence.doubt(c.LastHeard()).WasFlowing() {
			signal(cl.wake) // a late PONG may cause a doubt
		}
	}
	switch {
	case d.State == heartbeat.StateSuspect && cl.state == connection.StateConnected:
		cl.recordReplaced(c)
		cl.setState(connection.StateSuspect, now)
	case d.State == heartbeat.StateAlive && cl.state == connection.StateSuspect:
		cl.setState(connection.StateConnected, now)
	}
	for _, e := range d.Events {
		e.Server = c.server.String()
		cl.events.Emit(e)
	}
}
