package guard

import (
	"time"

	"vigil/connection"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/client/search"
	"vigil/internal/wait"
)

// driver is the guard's driver of a lines.Machine. guard.mu guards it. nats.go's goroutines call it, often with nats.go's
// lock held, so no action may wait: those that need time go to a goroutine, or to the merger's queue.
type driver struct {
	guard   *guard
	machine *lines.Machine
	timer   *time.Timer // for the next Tick

	own           *conn      // from lines.Opened until lines.Ended; else nil
	spare         *extraConn // nil without one
	failedAddress string     // of the last line that has failed, as conn.dialledAddress

	// At most one of the searches is set, until lines.StopSearch.
	forProbe *loginSearch
	forSpare *search.Search[*extraConn]
}

func newDriver(g *guard) driver {
	timer := time.AfterFunc(time.Hour, g.tick)
	timer.Stop()
	return driver{guard: g, machine: lines.New(lines.Config{}), timer: timer}
}

// tick passes the present facts to the machine.
func (g *guard) tick() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.driver.step(lines.Event{})
}

// tickForMerger is tick for a change that concerns only a Subscription.
func (g *guard) tickForMerger() {
	if g.merger.Load() != nil {
		g.tick()
	}
}

func (d *driver) open(c *conn, at time.Time) {
	d.own = c
	d.step(lines.Event{Kind: lines.Opened, At: at})
}

func (d *driver) lose(kind lines.EventKind, loss *connection.Loss) {
	d.step(lines.Event{Kind: kind, Loss: loss, DeafFrom: d.own.deafFrom()})
	if kind == lines.Ended {
		d.own, d.failedAddress = nil, d.own.dialledAddress()
	}
}

func (d *driver) step(e lines.Event) {
	now := time.Now()
	e.Facts = d.facts(now)
	actions, next := d.machine.Step(now, e)
	wait.SetTimer(d.timer, next)
	for _, a := range actions {
		d.do(a)
	}
}

func (d *driver) facts(now time.Time) (f lines.Facts) {
	g, m := d.guard, d.guard.merger.Load()
	if m != nil {
		f.HasAlways = m.hasSubs.Load() && g.obstacle() == nil && !g.isClosed()
		f.HasNews, f.IsFull = m.hasNews.Load(), m.isFull.Load()
	}
	if x := d.spare; x != nil {
		f.Lines[merge.Spare] = x.transport.asLine(m.silence[merge.Spare], now)
		f.Lines[merge.Spare].Server, f.Lines[merge.Spare].HasFailed = x.server, x.hasFailed()
	}
	c := d.own
	if c == nil {
		return f
	}
	if m != nil {
		f.Lines[merge.Own] = c.asLine(m.silence[merge.Own], now)
	}
	f.Lines[merge.Own].Server = d.ownServer()
	if s := c.stale.Load(); s != nil {
		f.Lines[merge.Own].Server.Address = addressOf(c.Conn)
		f.TCP, f.PausedWait = liveness.TCPInfo(c.Conn, c.Activity), c.knownPath().PausedWait(g.cfg.PausedWait)
		f.IsRecovering = liveness.IsRecovering(c.Activity, s.loss, f.TCP, now)
		f.RecheckWait = g.recheckOfLocked(c).wait
		f.IsRefused = d.forProbe != nil && d.forProbe.isRefused(now)
		f.IsEnding = g.isClosed() || len(g.ncDrains) > 0 || g.parent != nil // an extra connection never reconnects
	}
	return f
}

func (d *driver) ownServer() lines.Server {
	return lines.Server{ServerID: liveness.ServerID{ID: d.guard.known.id}, Cluster: d.guard.known.cluster}
}

// asLine returns the facts about the PINGs and the silence of c.
func (c *conn) asLine(silence *liveness.SilenceTimer, now time.Time) lines.Line {
	answers, asked := c.pingState()
	doubt := silence.Doubt(c.Activity.LastHeard(), asked, answers)
	doubt.Excuse(now, func() bool { return !c.reading.Load() || liveness.TCPInfo(c.Conn, c.Activity).Unread > 0 })
	return lines.Line{Doubt: doubt, Answered: answers.Sent}
}

func (d *driver) do(a lines.Action) {
	switch g, m := d.guard, d.guard.merger.Load(); a.Kind {
	case lines.Search:
		if a.Request.Reason == search.ForAlways {
			d.searchSpare(a.Request, m)
		} else {
			d.searchProbe(a.Request)
		}
	case lines.StopSearch:
		d.stopSearch()
	case lines.Compare:
		m.post(func() { m.compare(a.Round) })
	case lines.Ping:
		if c := d.transport(a.Side); c.watched.Load() { // otherwise watch sends one soon
			c.sendPing()
		}
	case lines.AwaitSilence:
		m.silence[a.Side].WakeAt(a.At)
	case lines.Leave:
		go d.own.leave(a.Loss) // Owned by the connection. Ends when it is closed.
	case lines.Recheck:
		go g.recheckOfLocked(d.own).run(a) // Owned by the driver. Ends at a.At.
	case lines.CloseOwn:
		go d.own.closeWith(a.Loss) // the same
	case lines.CloseSpare:
		if a.HasFailed {
			d.failedAddress = d.spare.transport.dialledAddress()
		}
		d.spare = nil
		m.post(m.dropExtra)
	case lines.CloseProbe:
		g.setNextServer(nil)
	case lines.Promote:
		m.post(m.promoteExtra)
	case lines.ReportLost:
		g.reportLost(d.own, a.Loss, a.Outage)
	case lines.ReportResumed:
		g.reportResumed(d.own, a.Loss, a.Outage)
	}
}

func (d *driver) transport(side merge.Side) *conn {
	if side == merge.Spare {
		return d.spare.transport
	}
	return d.own
}

// leave makes nats.go connect to another server, because that of c does not get the messages.
func (c *conn) leave(loss *connection.Loss) {
	if g := c.guard; g.willReconnect() && g.isInUse(c) {
		g.preferOtherServer()
		c.closeWith(loss)
	}
}

func (d *driver) searchProbe(r search.Request) {
	if d.forProbe == nil {
		d.forProbe = newLoginSearch(r, d.own)
	}
	g, s := d.guard, d.forProbe
	// Owned by the driver. Ends with its attempts, after a result or stopSearch.
	go s.Run(func(next *candidate) {
		g.mu.Lock()
		isWanted := d.forProbe == s
		if isWanted {
			g.setNextServer(next)
			d.step(lines.Event{Kind: lines.Found, At: next.answered, Server: lines.Server{ServerID: next.id}})
		}
		g.mu.Unlock()
		if !isWanted {
			next.close()
		}
	})
}

func (d *driver) searchSpare(r search.Request, m *merger) {
	if d.forSpare == nil {
		d.forSpare = extraSearch{own: d.own, server: d.ownServer(), failedAddress: d.failedAddress}.prepare(r)
	}
	g, s := d.guard, d.forSpare
	// Owned by the driver. Ends with its attempts, after a result or stopSearch.
	go s.Run(func(x *extraConn) {
		g.mu.Lock()
		isWanted := d.forSpare == s
		if isWanted {
			d.spare = x
			m.post(func() { m.adoptExtra(x) })
			d.step(lines.Event{Kind: lines.Found, At: time.Now()})
		}
		g.mu.Unlock()
		if !isWanted {
			x.close()
		}
	})
}

func (d *driver) stopSearch() {
	if d.forProbe != nil {
		d.forProbe.Stop()
	}
	if d.forSpare != nil {
		d.forSpare.Stop()
	}
	d.forProbe, d.forSpare = nil, nil
}

// searchErr returns the error of a second server that refuses the login, or nil.
func (d *driver) searchErr() (err error) {
	if d.forSpare != nil && d.spare == nil {
		_, err = d.forSpare.Refusal()
	}
	return err
}
