package lines_test

import (
	"slices"
	"time"

	"vigil/connection"
	"vigil/internal/failover/lines"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
	"vigil/internal/failover/search"
)

// driver has what differs between the hosts.
type driver interface {
	tick()
	pass(lines.Event) // an event from another goroutine of the host
	addFacts(*lines.DriverFacts)
	do(lines.Action)
	hasLine(merge.Side) bool // the machine has got its beginning, and not its end

	probed(*conn) // the heartbeat has sent a PING because of a silence
	ponged(*conn)
	healthChanged(*conn)
	closed(*conn)
}

// host has what all drivers share: the machine, the merges and the reports.
type host struct {
	*world
	driver   driver
	config   lines.Config
	machine  *lines.Machine
	nextTick timer
	facts    lines.DriverFacts // of the last step

	own, spare *conn // as the merges see them; own stays after its end
	isLeaving  bool  // own has got the UNSUBs
	order      []*server
	search     *finder
	foundAt    time.Time // of the last Found
	silent     liveness.SilentServers

	subjects                       subjects
	merges                         *merge.Set[*subscription, arrival]
	protection                     merge.Protection
	hasSubscriptionChanged, isFull bool
	flows                          [2]liveness.Doubt // with silences, a liveness.SilenceTimer for each side
	silences                       [2]timer
}

func (w *world) startHost() {
	h := &host{world: w, order: slices.Clone(w.servers), own: w.servers[0].accept()}
	h.merges = merge.NewSet(func(_ *subscription, a *arrival) { w.deliver(*a) })
	h.nextTick = timer{clock: &w.clock, f: func() {
		w.wokeAt = w.elapsed
		h.driver.tick()
	}}
	h.silences = [2]timer{h.nextTick, h.nextTick}
	if w.script.host < guardOption {
		h.driver, h.config = newClientDriver(h), lines.Config{Adopts: true, LeaveTimeout: search.FirstProgressTimeout}
	} else {
		h.driver = newLibraryDriver(h)
	}
	if w.script.has(shortPings) {
		h.config.GiveUpAfter = giveUpAfter
	}
	w.host, h.machine = h, lines.New(h.config)
	h.step(lines.Event{Kind: lines.Opened})
}

func (h *host) step(e lines.Event) {
	h.checkProgress()
	f := &h.facts
	*f = lines.DriverFacts{HasSubscriptionChanged: h.hasSubscriptionChanged, IsFull: h.isFull, PausedWait: liveness.Path{}.PausedWait(0)}
	if h.script.has(noPausedWait) {
		f.PausedWait.Length = 0
	}
	f.RecheckWait = lines.RecheckWait(h.own.answers.MinRTT)
	for _, s := range h.merges.All() {
		f.NeedsSpareAlways = f.NeedsSpareAlways || s.State.Lines == merge.Always
		f.NeedsSpareOnDoubt = f.NeedsSpareOnDoubt || s.State.Lines == merge.OnDoubt && h.script.host != noSecondLine
	}
	if h.script.has(singleServer) {
		f.NeedsSpareOnDoubt = false
	}
	holder := liveness.Holder{IsLibrary: !h.config.Adopts, HasLiveSubs: h.subjects != 0, HasLocalProxy: h.script.has(noPausedWait)}
	f.NeedsQueued = holder.NeedsQueued()
	h.driver.addFacts(f)
	e.Facts = *f
	if e.Kind == lines.Found {
		h.foundAt = h.now()
	}
	h.logEvent(e)
	actions, next := h.machine.Step(h.now(), e)
	h.nextTick.set(next)
	for _, a := range actions {
		h.logAction(a)
		h.checkAction(a)
		h.recordSilent(a)
		if a.Kind == lines.Recheck {
			h.recheck(a)
			continue
		}
		h.driver.do(a)
	}
}

// recordSilent remembers the server if the action ends a stale line.
func (h *host) recordSilent(a lines.Action) {
	c := h.own
	switch a.Kind {
	case lines.Leave, lines.CloseOwn, lines.Promote:
	case lines.CloseSpare:
		c = h.spare
	default:
		return
	}
	if c != nil && c.stale != nil {
		h.silent.Add(c.info.Address, h.now())
	}
}

// recheck dials the server of the own line. Its INFO arrives after two round trips.
func (h *host) recheck(a lines.Action) {
	c := h.own
	h.after(4*c.up.delay, func() {
		if c.server.isReachable() && h.now().Before(a.At) {
			h.driver.pass(lines.Event{Kind: lines.Rechecked, Loss: a.Loss, Server: c.server.info()})
		}
	})
}

func (s *server) isReachable() bool {
	return !s.has(powerLoss, isolate, cut, cutUp, cutDown, kill) && !s.isPaused()
}

func (h *host) describe(side merge.Side, c *conn) lines.Line {
	d := h.flows[side]
	d.Heard, d.Asked, d.MinRTT = c.heard, c.askedAt(), c.answers.MinRTT
	d.Excuse(h.now(), h.isProgramSlow)
	line := lines.Line{Server: c.info, Doubt: d, Answered: c.answers.Sent}
	line.HasFailed = !c.isOpen() || c.stale != nil
	line.MayRevive = c.isOpen() && !h.config.Adopts
	return line
}

func (h *host) reportNews() {
	h.hasSubscriptionChanged = true
	h.driver.tick()
}

func (h *host) subscribe(s *subscription) {
	h.subjects |= s.subject
	if !h.isLeaving {
		h.own.subscribe(s.subject)
	}
	if s.Lines == merge.Always {
		h.protection.Expect(h.now())
	}
	if h.config.Adopts || s.Lines == merge.Always {
		s.merged = h.merges.Add(s, s.Kind)
		s.merged.Sent(merge.Own, h.now())
		h.reportNews()
	}
}

func (h *host) unsubscribe(s *subscription) {
	h.subjects &^= s.subject
	h.own.unsubscribe(s.subject)
	h.leaveSpare(s)
	if s.merged != nil {
		h.merges.Remove(s.merged)
		s.merged = nil
		h.reportNews()
	}
}

func (h *host) leaveSpare(subs ...*subscription) {
	for _, s := range subs {
		if h.spare != nil {
			h.spare.unsubscribe(s.subject)
		}
	}
}

func (h *host) receive(c *conn, a arrival) {
	s, from := a.sub.merged, merge.Own
	if c != h.own {
		from = merge.Spare
	}
	if h.subjects&a.sub.subject == 0 || from == merge.Spare && !s.At(from).IsRequested {
		return
	}
	h.recordArrival(a, from)
	if s == nil {
		h.deliver(a)
		return
	}
	var hold *arrival
	isNew, needsKey := s.Classify(from, false)
	if needsKey {
		isNew, hold = s.Receive(from, a.key, h.messageSize(), h.now())
	}
	if isNew {
		h.deliver(a)
	}
	if hold != nil {
		*hold = a
		h.recordFlow(s.Main(), (*liveness.Doubt).AddAhead)
	} else if from == s.Main() {
		h.recordFlow(from, (*liveness.Doubt).AddMessages)
	}
	if h.merges.TakeWoken() {
		h.reportNews()
	}
	if hold != nil && h.merges.IsFull() {
		h.isFull, h.wasFull = true, true
		h.driver.tick()
	}
}

func (h *host) recordFlow(side merge.Side, add func(*liveness.Doubt, time.Time) (time.Duration, bool)) {
	if silence, ok := add(&h.flows[side], h.now()); ok && (h.facts.NeedsSpareAlways || h.facts.NeedsSpareOnDoubt) {
		h.silences[side].set(h.now().Add(silence))
	}
}

// compare makes a comparison. subscribed is called after each SUB on the spare line.
func (h *host) compare(r merge.Round, own liveness.Answers, subscribed func(*subscription)) merge.Summary {
	h.hasSubscriptionChanged, h.isFull, h.wokeAt = false, false, h.elapsed
	answers := [2]liveness.Answers{merge.Own: own}
	if h.spare != nil {
		answers[merge.Spare] = h.spare.answers
	}
	h.merges.Begin(r, answers, h.now())
	subscribe, unsubscribe := h.merges.Cover(h.now())
	h.leaveSpare(unsubscribe...)
	for _, s := range subscribe {
		h.spare.subscribe(s.subject)
		subscribed(s)
	}
	sum := h.merges.Compare(h.now())
	h.merges.Finish()
	h.comparedUntil, h.holds = own.Sent, !sum.OldestHeld.IsZero()
	h.protection.Gap.Add(sum.Gap)
	return sum
}

func (h *host) compared(sum merge.Summary) lines.Event {
	return lines.Event{Kind: lines.Compared, Summary: sum, IsWaiting: h.protection.IsWaiting(h.now())}
}

func (h *host) dropSpare() {
	c := h.spare
	h.spare, c.comparedUntil = nil, h.comparedUntil
	c.dismiss()
	h.merges.DropSpare(h.now())
}

func (h *host) updateProtection(f merge.ProtectionFacts) {
	f.SilentServers = h.silent.Except("", h.now())
	if e, ok := h.protection.Update(f, h.now()); ok {
		h.emit(e)
	}
}

func (h *host) reportLost(loss *connection.Loss) {
	h.emit(connection.Event{Kind: connection.EventLost, Loss: loss})
}

func (h *host) reportResumed(o liveness.Outage) {
	o.HasMoved, o.IsSameAddress = h.own.info.ID != h.lost.info.ID, h.own.server == h.lost.server
	o.HasPeers, o.HasSubs, o.InGroups = !h.script.has(singleServer), h.subjects != 0, h.script.has(queueGroup)
	o.RoutesLagSince = h.lost.check.RoutesLagSince()
	e := connection.Event{Kind: connection.EventResumed}
	o.Describe(&e)
	h.emit(e)
}
