package client

import (
	"math"
	"time"

	"vigil/connection"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
)

// facts returns the facts for the machine.
func (v *supervisor) facts(now time.Time) lines.Facts {
	cl, own, spare := v.client, v.own, v.spare.conn
	f := lines.Facts{HasNews: cl.delivery.hasNews.Load(), IsFull: cl.delivery.isFull.Load(), IsBusy: own.Busy.Load()}

	cl.mu.Lock()
	f.HasAlways = cl.mayHaveSpare(own) && cl.subs.withLines[Always] > 0
	f.HasOnDoubt = cl.mayHaveSpare(own) && cl.subs.withLines[OnDoubt] > 0 && cl.cfg.SecondLine
	f.PausedWait = own.tracker.path.PausedWait(cl.cfg.PausedWait)
	f.RecheckWait = lines.RecheckWait(own.tracker.path.MinRTT)
	f.IsPublishingPaused = own.out.isPaused
	isLeavingWithData := own.out.leaving != nil && own.tracker.unconfirmed().Messages > 0
	f.Exchanged = cl.counters.inMessages.Load() + own.tracker.confirmed.Messages
	doubt, hasUseForDoubt := cl.silence.Doubt(own.LastHeard(), own.askedAt(now), own.tracker.answered), f.HasAlways || f.HasOnDoubt || spare != nil
	f.Lines[merge.Own] = lines.Line{Server: own.describeServer(), Doubt: doubt, Answered: own.tracker.answered.Sent}
	own.in.wakeOnPong = hasUseForDoubt && !doubt.Asked.IsZero()
	if spare != nil {
		asked := spare.askedAt(now)
		f.Lines[merge.Spare] = lines.Line{
			Server: spare.describeCandidate(), Doubt: liveness.Doubt{Asked: asked}, Answered: spare.tracker.answered.Sent,
			HasFailed: spare.isClosed() || spare.inLameDuck.Load(),
		}
		spare.in.wakeOnPong = !asked.IsZero()
	}
	cl.mu.Unlock()

	cl.mayDoubt.Store(f.HasAlways || f.HasOnDoubt)
	if hasUseForDoubt {
		f.Lines[merge.Own].Doubt.Excuse(now, func() bool { return own.Busy.Load() || liveness.IsReadable(own.nc) })
	}
	if isLeavingWithData && liveness.IsUploading(own.TCP()) {
		f.IsBusy = true
	}
	if loss := v.staleLoss; loss != nil {
		f.TCP = own.TCP()
		f.NeedsDials = liveness.NeedsDials(own.nc, own.Activity)
		f.AcceptedAt = own.Dials.AcceptedAt()
		waitsForReader := liveness.IsReadable(own.nc) && loss.Cause != connection.CauseUnheard // the reader never waits for a write
		f.IsRecovering = waitsForReader || liveness.IsRecovering(own.Activity, loss, f.TCP, now)
	}
	return f
}

// mayHaveSpare reports whether another server may have the same messages as that of c. mu is held.
func (cl *Client) mayHaveSpare(c *conn) bool {
	return liveness.MayHaveSecond(c.info.Cluster, c.info.ServerName, len(cl.dialer.servers.entries))
}

// askedAt returns since when a PING is unanswered, or the zero time. A PING that the writer has not taken yet counts only
// if the writer is blocked. mu is held.
func (c *conn) askedAt(now time.Time) time.Time {
	switch {
	case len(c.tracker.waiting) > 0:
		return c.tracker.oldestPingAt()
	case c.control.ping.IsZero() || c.out.current != nil:
		return c.control.ping
	}
	return now
}

// anySID is higher than all sids.
const anySID = math.MaxInt64

// updateProtection updates Status.Protection, and emits its events. It does nothing if there is a subscription with
// Always after lastSID, which f does not include. mu is held.
func (cl *Client) updateProtection(own *conn, f merge.Facts, lastSID int64) {
	if cl.subs.lastAlways > lastSID || cl.closing {
		return
	}
	f.Subs, f.Own = cl.subs.withLines[Always], own.server.String()
	f.SilentServers = cl.silentServers("")
	if cl.delivery.spare != nil {
		f.Extra, f.IsJoining = cl.status.SecondLine, cl.status.SecondLine != ""
	}
	if !cl.mayHaveSpare(own) {
		f.RuleOut(connection.ErrNoCluster)
	}
	e, hasEvent := cl.protection.Update(f, time.Now())
	if hasEvent {
		cl.events.Emit(e)
	}
}

// silentServers returns the URLs for Event.SilentServers, without the server at the address except. mu is held.
func (cl *Client) silentServers(except string) (urls []string) {
	servers := &cl.dialer.servers
	for _, address := range servers.silent.Except(except, time.Now()) {
		entry, _ := servers.entry(address)
		urls = append(urls, entry.server.String())
	}
	return urls
}

// endProtection is called when the own line has ended, and no spare line is left.
func (cl *Client) endProtection(own *conn) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.updateProtection(own, merge.Facts{}, anySID)
}
