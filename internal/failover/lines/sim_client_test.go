package lines_test

import (
	"time"

	"vigil/connection"
	"vigil/internal/base/moment"
	"vigil/internal/failover/lines"
	"vigil/internal/failover/merge"
)

// clientDriver follows the supervisor of package client. It finishes all actions and their answers before the next input,
// except for a comparison.
type clientDriver struct {
	*host
	inputs, work queue
	hasTick      bool  // in inputs
	comparing    queue // it waits for a slow program
	round        merge.Round
	isComparing  bool
	changesSpare bool // so work waits for the comparison
	wakeOnPong   [2]bool

	staleLoss    *connection.Loss
	hasEnded     bool // from the end of own until its successor is confirmed
	leftAt       time.Time
	comparedSubs int
	promoted     func(lines.EventKind) // set while Promote waits for its PONG
}

func newClientDriver(h *host) *clientDriver {
	d := &clientDriver{host: h}
	d.work.isBlocked = func() bool { return d.changesSpare && d.isComparing }
	d.comparing.isBlocked = func() bool { return d.round != merge.Round{} && h.isProgramSlow() }
	d.inputs.isBlocked = func() bool { return len(d.work.calls) > 0 || d.promoted != nil || h.isActive(lateDriver) }
	h.queues = append(h.queues, &d.comparing, &d.inputs)
	return d
}

func (d *clientDriver) input(f func()) {
	d.inputs.push(func() { d.work.push(d.handleEnd) }, func() { d.work.push(f) })
}

func (d *clientDriver) answer(e lines.Event) { d.work.push(func() { d.step(e) }) }

func (d *clientDriver) pass(e lines.Event) { d.input(func() { d.step(e) }) }

func (d *clientDriver) tick() {
	if !d.hasTick {
		d.hasTick = true
		d.input(func() {
			d.hasTick = false
			d.step(lines.Event{})
		})
	}
}

func (d *clientDriver) hasLine(side merge.Side) bool {
	return [...]bool{!d.hasEnded, d.spare != nil}[side]
}

func (d *clientDriver) handleEnd() {
	if c := d.own; !c.isOpen() && !d.hasEnded {
		d.hasEnded, d.staleLoss = true, nil
		d.step(lines.Event{Kind: lines.Ended, Loss: c.loss, DeafFrom: c.answers.Sent})
	}
}

func (d *clientDriver) probed(c *conn) {
	if c == d.own && (d.facts.NeedsSpareAlways || d.facts.NeedsSpareOnDoubt) && d.describe(merge.Own, c).Doubt.WasFlowing() {
		d.tick()
	}
}

func (d *clientDriver) ponged(c *conn) {
	if c == d.own && d.wakeOnPong[merge.Own] || c == d.spare && d.wakeOnPong[merge.Spare] {
		d.tick()
	}
}

func (d *clientDriver) healthChanged(c *conn) {
	if c != d.own || d.hasEnded {
		c.close(c.stale)
		return
	}
	loss, from := c.stale, c.answers.Sent
	d.input(func() {
		if !c.isOpen() {
			return
		}
		d.staleLoss = loss
		d.step(healthEvent(loss, from))
	})
}

func healthEvent(loss *connection.Loss, deafFrom time.Time) lines.Event {
	if loss == nil {
		return lines.Event{Kind: lines.Alive}
	}
	return lines.Event{Kind: lines.Stale, Loss: loss, DeafFrom: deafFrom}
}

func (d *clientDriver) closed(c *conn) {
	if c == d.own && d.promoted != nil {
		d.promoted(lines.Ended)
	}
	d.tick()
}

func (d *clientDriver) addFacts(f *lines.DriverFacts) {
	f.Lines[merge.Own], f.Exchanged, f.IsBusy = d.describe(merge.Own, d.own), d.delivered, d.isProgramSlow()
	d.wakeOnPong[merge.Own] = len(d.own.waiting) > 0 && (f.NeedsSpareAlways || f.NeedsSpareOnDoubt || d.spare != nil)
	if c := d.spare; c != nil {
		f.Lines[merge.Spare], d.wakeOnPong[merge.Spare] = d.describe(merge.Spare, c), len(c.waiting) > 0
		f.Lines[merge.Spare].HasFailed = !c.isOpen() || c.info.InLameDuck
	}
	if d.staleLoss != nil {
		f.TCP, f.IsRecovering = d.own.tcp(), d.own.isRecovering(d.staleLoss)
	}
}

func (d *clientDriver) do(a lines.Action) {
	if a.Kind == lines.CloseSpare {
		d.awaitComparison()
	}
	d.work.push(func() { d.carryOut(a) })
}

func (d *clientDriver) awaitComparison() {
	d.work.push(func() { d.changesSpare = true }, func() { d.changesSpare = false })
}

func (d *clientDriver) carryOut(a lines.Action) {
	switch a.Kind {
	case lines.Search:
		d.startSearch(a.Request, d.canUse, d.found)
	case lines.StopSearch:
		d.stopSearch()
	case lines.Compare:
		d.round, d.isComparing = a.Round, true
		d.after(ms, func() { d.comparing.push(d.compareLines) })
	case lines.Ping:
		d.wakeOnPong[a.Side] = true
		[...]*conn{d.own, d.spare}[a.Side].ping()
	case lines.AwaitSilence:
		d.silences[a.Side].set(a.At)
	case lines.Leave:
		if c := d.own; a.IsForced || d.comparedSubs == len(d.subs) {
			d.isLeaving, d.leftAt = true, d.now()
			c.unsubscribe(d.subjects)
			c.flush(func() { c.close(a.Loss) })
			d.answer(lines.Event{Kind: lines.Left})
		}
	case lines.CloseOwn:
		d.own.close(a.Loss)
	case lines.CloseSpare:
		if a.HasFailed {
			d.tryLast(d.spare.server)
		}
		d.dropSpare()
	case lines.Promote:
		d.promote()
	case lines.ReportLost:
		d.reportLost(a.Loss)
	case lines.ReportResumed:
		d.reportResumed(a.Outage)
	}
}

func (d *clientDriver) canUse(s *server) bool {
	return !d.own.isOpen() || s.info().CanReplace(d.own.info, d.staleLoss != nil)
}

func (d *clientDriver) found(s *server) {
	c, search, at := s.accept(), d.search, d.now()
	d.input(func() {
		if d.search != search {
			c.dismiss()
			return
		}
		d.awaitComparison()
		d.work.push(func() { d.spare = c })
		d.answer(lines.Event{Kind: lines.Found, At: at})
	})
}

func (d *clientDriver) compareLines() {
	d.isComparing, d.comparedSubs = false, len(d.subs)
	own, spare := d.own.answers, d.spare
	own.Sent = moment.First(own.Sent, d.leftAt)
	sum := d.compare(d.round, own, func(s *subscription) {
		spare.flush(func() {
			if spare == d.spare && s.merged != nil && s.merged.At(merge.Spare).IsRequested {
				s.merged.Confirm(merge.Spare, d.now())
				d.reportNews()
			}
		})
	})
	if d.own.isOpen() {
		sum.Protection.IsJoining = spare != nil
		d.updateProtection(sum.Protection)
	}
	e := d.compared(sum)
	d.work.run()
	d.input(func() { d.step(e) })
}

func (d *clientDriver) promote() {
	always := 0
	for _, s := range d.merges.All() {
		if !s.At(merge.Spare).IsRequested {
			s.Sent(merge.Own, d.now())
		}
		if s.State.Lines == merge.Always {
			always++
		}
	}
	c, gap := d.spare, d.merges.Promote(d.now())
	d.own, d.spare, d.isLeaving, d.leftAt = c, nil, false, time.Time{}
	d.updateProtection(merge.ProtectionFacts{Subs: always})
	d.promoted = func(result lines.EventKind) {
		d.promoted, d.hasEnded = nil, result == lines.Ended
		d.answer(lines.Event{Kind: result, At: d.now(), Gap: gap, Loss: c.loss, DeafFrom: c.answers.Sent})
		d.tick()
		d.inputs.run()
	}
	c.subscribe(d.subjects)
	c.flush(func() { d.promoted(lines.Opened) })
	if !c.isOpen() {
		d.promoted(lines.Ended)
	}
}
