package proxy

import (
	"context"
	"fmt"
	"sync"
	"time"

	"vigil/connection"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/client/search"
	"vigil/internal/wait"
)

// driver is a session's driver of a lines.Machine. The session has no spare line, and ends with its own line. So status
// reports that end, and joins it with the client's next session.
type driver struct {
	session *session

	mu sync.Mutex
	// Guarded by mu.
	machine    *lines.Machine // nil after stop
	timer      *time.Timer    // for the next Tick
	search     *search.Search[*server]
	loss       *connection.Loss // set while the server is stale
	inLameDuck bool
	isNoted    bool // the log has the reason why the stale connection stays
}

func newDriver(s *session) *driver {
	d := &driver{session: s, machine: lines.New(lines.Config{})}
	d.timer = time.AfterFunc(time.Hour, func() { d.handle(lines.Event{}) })
	d.handle(lines.Event{Kind: lines.Opened})
	return d
}

// stop is called when the session has ended. No action runs after it.
func (d *driver) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.machine = nil
	d.timer.Stop()
}

func (d *driver) followLameDuck() {
	if d.session.await(d.session.lameDuck) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.inLameDuck = true
		d.step(lines.Event{})
	}
}

func (d *driver) handle(e lines.Event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.step(e)
}

// step passes an event to the machine, and carries out its actions. The caller holds mu.
func (d *driver) step(e lines.Event) {
	if d.machine == nil {
		return
	}
	now := time.Now()
	e.Facts = d.facts(now)
	actions, next := d.machine.Step(now, e)
	wait.SetTimer(d.timer, next)
	for _, a := range actions {
		d.do(a)
	}
	d.noteRefusal(now)
	if onStep := d.session.proxy.cfg.onStep; onStep != nil {
		onStep(e, actions)
	}
}

func (d *driver) facts(now time.Time) (f lines.Facts) {
	p, own := d.session.proxy, d.session.server
	f.Lines[merge.Own].Server = lines.Server{ServerID: own.id, Cluster: own.info.Cluster, InLameDuck: d.inLameDuck}
	if d.loss != nil {
		f.TCP, f.PausedWait = liveness.TCPInfo(own.Conn, own.Activity), own.evidence().path.PausedWait(p.cfg.PausedWait)
		f.NeedsDials = liveness.NeedsDials(own.Conn, own.Activity)
		f.AcceptedAt = own.Activity.Dials.AcceptedAt()
		f.RecheckWait = lines.RecheckWait(own.evidence().path.MinRTT)
		f.IsRecovering, f.IsRefused = liveness.IsRecovering(own.Activity, d.loss, f.TCP, now), d.refusal() != nil
	}
	return f
}

func (d *driver) do(a lines.Action) {
	switch s := d.session; a.Kind {
	case lines.Search:
		d.startSearch(a.Request)
	case lines.StopSearch:
		d.search.Stop()
		d.search = nil
	case lines.Leave:
		s.tasks.Go(func() { s.leaveLameDuck(a.Loss) })
	case lines.Recheck:
		s.tasks.Go(func() { d.recheck(a) })
	case lines.KeepAlive:
		liveness.KeepAlive(s.server.Conn, s.server.Activity, a.Loss)
	case lines.SetDialResult:
		s.server.Activity.Dials.SetResult(a.Dial)
	case lines.CloseOwn:
		s.leaveServer(a.Loss)
	case lines.ReportLost:
		d.loss, d.isNoted = a.Loss, false
		if a.Loss.Cause.Stale() {
			s.proxy.dialer.servers.resolver.Hurry()
		}
		s.proxy.status.lose(s, a.Loss)
		s.proxy.dialer.servers.markFailed(s.server.address)
	case lines.ReportResumed:
		d.loss = nil
		s.proxy.dialer.servers.markServing(s.server.address)
		s.proxy.status.alive(s)
	}
}

func (d *driver) startSearch(r search.Request) {
	if d.search == nil {
		host := d.session.proxy.dialer.searchHost()
		host.Pace = d.pace
		host.Connected = d.recordConnected
		d.search = search.New(d.session.ctx, r, host)
	}
	running := d.search
	d.session.tasks.Go(func() {
		running.Run(func(next *server) {
			next.Close() // the client's next connection makes its own search, with the failed servers last
			d.mu.Lock()
			defer d.mu.Unlock()
			if d.search == running {
				d.step(lines.Event{Kind: lines.Found, At: time.Now(), Server: lines.Server{ServerID: next.id}})
			}
		})
	})
}

func (d *driver) recordConnected(t search.Target) {
	if own := d.session.server; t.Address == own.address {
		own.Activity.Dials.RecordAccepted()
	}
}

func (d *driver) pace(t search.Target) search.Pace {
	d.mu.Lock()
	defer d.mu.Unlock()
	if t.Address != d.session.server.address || d.machine == nil {
		return search.NormalPace
	}
	return d.machine.Pace()
}

func (d *driver) recheck(a lines.Action) {
	s := d.session
	ctx, cancel := context.WithDeadline(s.ctx, a.At)
	defer cancel()
	again, err := s.proxy.dialer.connect(ctx, search.Attempt{Target: s.server.target, Connected: s.server.Activity.Dials.RecordAccepted})
	if err == nil {
		again.Close()
		d.handle(lines.Event{Kind: lines.Rechecked, Loss: a.Loss, Server: lines.Server{ServerID: again.id}})
	}
}

// refusal returns the error of a server that answers, but with which TLS fails. A proxy that stops cannot wait for that.
func (d *driver) refusal() error {
	if d.search == nil || d.session.proxy.shutdown.hasBegun() {
		return nil
	}
	t, err := d.search.Refusal()
	if err != nil {
		return fmt.Errorf("%s answers, but cannot be used: %w", urlOf(t), err)
	}
	return nil
}

func (d *driver) noteRefusal(now time.Time) {
	if d.loss == nil || d.isNoted || now.Sub(d.loss.At) < lines.MaxSearch {
		return
	}
	if s, err := d.session, d.refusal(); err != nil {
		d.isNoted = true
		s.proxy.status.note(s.identity.Load().String(), fmt.Sprintf("the stale connection stays open: %v", err))
	}
}
