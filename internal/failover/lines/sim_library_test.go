package lines_test

import (
	"time"

	"vigil/internal/failover/lines"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
	"vigil/internal/failover/search"
)

// libraryDriver follows the drivers of the guard and the proxy, whose client library dials by itself. Each event is a step
// at once, but other goroutines carry out most actions later.
type libraryDriver struct {
	*host
	posted       queue
	inUse, extra *conn // own and spare, as the machine sees them
	outage       liveness.Outage
}

func newLibraryDriver(h *host) *libraryDriver {
	d := &libraryDriver{host: h, inUse: h.own}
	d.posted.isBlocked = func() bool { return h.isActive(lateDriver) }
	h.queues = append(h.queues, &d.posted)
	return d
}

func (d *libraryDriver) post(f func()) { d.after(ms, func() { d.posted.push(f) }) }

func (d *libraryDriver) isProxy() bool { return d.script.host == proxy }

func (d *libraryDriver) tick()              { d.step(lines.Event{}) }
func (d *libraryDriver) pass(e lines.Event) { d.step(e) }

func (d *libraryDriver) hasLine(side merge.Side) bool {
	return [...]bool{d.inUse.isOpen(), d.extra != nil}[side]
}

func (d *libraryDriver) probed(*conn) {}

func (d *libraryDriver) ponged(*conn) {
	if d.script.host == guardSubscribe {
		d.tick()
	}
}

func (d *libraryDriver) healthChanged(c *conn) {
	switch c {
	case d.inUse:
		d.step(healthEvent(c.stale, c.answers.Sent))
	case d.own:
		c.close(c.stale)
	default:
		d.tick()
	}
}

func (d *libraryDriver) closed(c *conn) {
	switch {
	case c != d.inUse:
		d.tick()
	case d.isProxy(): // the session ends, and its machine with it
		d.stopSearch()
		d.machine, d.inUse = lines.New(d.config), nil
		if d.lost == nil {
			d.do(lines.Action{Kind: lines.ReportLost, Loss: c.loss, Outage: liveness.Outage{Cause: c.loss.Cause, From: c.answers.Sent}})
		}
	default:
		d.step(lines.Event{Kind: lines.Ended, Loss: c.loss, DeafFrom: c.answers.Sent})
		d.inUse = nil
	}
	if c == d.own {
		d.newFinder(search.Request{Reason: search.ForLoss}, anyServer).run(d.reconnect)
	}
}

// reconnect does the work of the client library.
func (d *libraryDriver) reconnect(s *server) {
	c := s.accept()
	d.own = c
	d.redial()
	c.subscribe(d.subjects)
	c.flush(func() {
		d.inUse = c
		if d.isProxy() {
			d.resume(d.now(), false)
		}
		d.step(lines.Event{Kind: lines.Opened, At: d.now()})
	})
}

func (d *libraryDriver) redial() {
	if d.script.host == guardSubscribe {
		d.leaveSpare(d.merges.Redial(d.now())...)
		d.reportNews()
	}
}

func (d *libraryDriver) resume(at time.Time, isRevived bool) {
	d.outage.To, d.outage.IsRevived = at, isRevived
	d.reportResumed(d.outage)
}

func (d *libraryDriver) addFacts(f *lines.DriverFacts) {
	for side, c := range [...]*conn{d.inUse, d.extra} {
		if c != nil {
			f.Lines[side] = d.describe(merge.Side(side), c)
			f.Lines[side].Server.InLameDuck = false // the server ends the connection
		}
	}
	if c := d.inUse; c != nil && c.stale != nil {
		f.TCP, f.IsRecovering = c.tcp(), c.isRecovering(c.stale)
	}
}

func (d *libraryDriver) do(a lines.Action) {
	switch c := d.inUse; a.Kind {
	case lines.Search:
		if a.Request.Reason == search.ForAlways {
			d.startSearch(a.Request, func(s *server) bool { return s.info().IsPeerOf(c.info) }, d.foundSpare)
		} else {
			d.startSearch(a.Request, anyServer, d.foundProbe)
		}
	case lines.StopSearch:
		d.stopSearch()
	case lines.Compare:
		d.postCompare(a.Round)
	case lines.Ping:
		[...]*conn{c, d.extra}[a.Side].ping()
	case lines.AwaitSilence:
		d.silences[a.Side].set(a.At)
	case lines.Leave, lines.CloseOwn:
		loss := a.Loss
		d.after(ms, func() { c.close(loss) })
		if a.Kind == lines.Leave {
			d.tryLast(c.server)
		}
	case lines.CloseSpare:
		if a.HasFailed {
			d.tryLast(d.extra.server)
		}
		d.extra = nil
		d.post(d.dropSpare)
	case lines.Promote:
		d.post(func() {
			if !d.own.isOpen() {
				d.redial()
			}
		})
	case lines.ReportLost:
		d.outage = a.Outage
		d.reportLost(a.Loss)
	case lines.ReportResumed:
		d.outage.RoutesBackAt = a.Outage.RoutesBackAt
		d.resume(a.Outage.To, a.Outage.IsRevived)
	}
}

func (d *libraryDriver) foundProbe(s *server) {
	d.tryFirst(s)
	d.step(lines.Event{Kind: lines.Found, At: d.now(), Server: lines.Server{ServerID: s.id}})
}

func (d *libraryDriver) foundSpare(s *server) {
	c := s.accept()
	d.extra = c
	d.post(func() { d.spare = c })
	d.step(lines.Event{Kind: lines.Found, At: d.now()})
}

func (d *libraryDriver) postCompare(r merge.Round) {
	d.post(func() {
		sum := d.compare(r, d.own.answers, func(s *subscription) {
			s.merged.Sent(merge.Spare, d.now())
			d.hasSubscriptionChanged = true
		})
		sum.Protection.IsJoining = !r.IsOwnLost && (r.HasSpare || d.spare == nil && sum.Waiting == 0)
		d.updateProtection(sum.Protection)
		d.step(d.compared(sum))
	})
}
