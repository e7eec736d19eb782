package twolines

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/natsprivate"
	"vigil/internal/client/merge"
)

// Request has the arguments of a subscription. Either Handler or Chan is nil.
type Request struct {
	Subject string
	Handler nats.MsgHandler
	Chan    chan *nats.Msg
	Done    chan<- struct{} // closed when the subscription has ended, and Handler has returned
}

// Subscription is a subscription that can have a second line.
type Subscription struct {
	// Fixed after construction.
	merger  *Merger
	subject string
	own     *natsprivate.Input // its end is the end of the subscription
	queue   *natsprivate.Queue

	isProtected atomic.Bool
	isReportDue atomic.Bool // a goroutine is about to call the program's error handler

	// Guarded by merger.mu.
	state *merge.Sub[*Subscription, *nats.Msg] // nil after the end
	at    [2]source                            // by merge.Side
	// extraChanges numbers the SUBs and UNSUBs on the extra connection, so that an outdated SUB is
	// undone.
	extraChanges int
	hasGap       bool // nats.go has dropped messages before the merge, so the counts are wrong
}

// source is a subscription on one side.
type source struct {
	input      *natsprivate.Input // nil until nats.go's Subscribe has returned
	isAccepted bool               // a message has arrived, or the subscription was protected
}

// Subscribe subscribes on the program's connection. A later comparison adds the extra one.
// natsprivate.CheckWrites must have succeeded.
func (m *Merger) Subscribe(r Request) (*Subscription, error) {
	s := &Subscription{merger: m, subject: r.Subject}
	limitErrors := m.limitErrors.Load()
	own, err := s.subscribeAt(m.nc, merge.Own)
	if err != nil {
		return nil, err
	}
	s.own = own
	s.queue = natsprivate.NewQueue(own, r.Chan)
	m.do(func() {
		m.addLocked(s)
		if m.limitErrors.Load() != limitErrors { // the error came before the merger had s
			s.refuseLocked(merge.Own, errMayBeOverLimit)
		}
	})
	untrack := m.host.Track(own.Sub, s.queue.Handled)
	onEnd(own.Sub, func() {
		untrack()
		s.queue.Wake()
		m.do(func() { m.removeLocked(s) })
	})
	// Owned by the subscription. Ends after it, when the handler has returned.
	go func() {
		defer close(r.Done)
		defer s.finish()
		s.queue.Run(r.Handler)
	}()
	return s, nil
}

func (s *Subscription) subscribeAt(nc *nats.Conn, side merge.Side) (*natsprivate.Input, error) {
	receive := func(in *natsprivate.Input, batch []*nats.Msg, hasGap bool) {
		s.receive(side, in, batch, hasGap)
	}
	return natsprivate.Subscribe(nc, s.subject, receive)
}

// onEnd calls f once, when sub has ended.
func onEnd(sub *nats.Subscription, f func()) {
	end := sync.OnceFunc(f)
	sub.SetClosedHandler(func(string) { end() })
	if !sub.IsValid() { // it has ended before it had the handler
		end()
	}
}

// finish is called after the last message.
func (s *Subscription) finish() {
	m := s.merger
	m.do(func() { m.removeLocked(s) }) // onEnd may come only after Request.Done
	if r := s.queue.LastRoute(); r != nil {
		time.AfterFunc(replyWait, func() { r.Forget(s.own.Sub, m.nc) })
	}
}

// Own returns the subscription on the program's connection. Its Unsubscribe, Drain, Pending and
// Dropped cover both lines.
func (s *Subscription) Own() *nats.Subscription { return s.own.Sub }

// IsProtected reports whether both lines brought the same messages at the last comparison.
func (s *Subscription) IsProtected() bool { return s.isProtected.Load() }

// SetLimits sets the limits for the messages that wait for the handler. A negative value means no
// limit.
func (s *Subscription) SetLimits(messages, bytes int) {
	s.queue.SetLimits(messages, bytes)
	s.merger.do(s.limitInputsLocked)
}

func (s *Subscription) limitInputsLocked() {
	for _, at := range s.at {
		if at.input != nil {
			at.input.MakeSpaceFor(s.queue)
		}
	}
}

// attachLocked records that nats.go has sent the SUB of a side.
func (s *Subscription) attachLocked(side merge.Side, in *natsprivate.Input) {
	s.at[side].input = in
	// Only a later PING confirms the SUB. On a coarse clock, an earlier one may have the present
	// time.
	s.state.Sent(side, time.Now().Add(time.Nanosecond))
	s.limitInputsLocked()
}

func (m *Merger) addLocked(s *Subscription) {
	s.state = m.subs.Add(s, merge.Kind{Subject: s.subject, Lines: merge.Always})
	s.attachLocked(merge.Own, s.own)
	s.own.Start()
	m.hasSubs.Store(true)
	m.protection.Expect(time.Now())
	m.host.SetStatus(m.statusLocked(), nil)
	m.compareSoon()
}

// removeLocked is called when s has ended on the program's connection. A second call does nothing.
func (m *Merger) removeLocked(s *Subscription) {
	if s.state == nil {
		return
	}
	s.leaveExtraLocked()
	m.subs.Remove(s.state)
	s.state = nil
	s.at[merge.Own] = source{}
	if len(m.subs.All()) == 0 {
		m.hasSubs.Store(false)
		m.protection.Gap.Add(m.subs.TakeGap())
		m.updateProtectionLocked(merge.Facts{}, time.Now())
	}
	m.compareSoon()
}

// subscribeExtraLocked subscribes on the extra connection.
func (s *Subscription) subscribeExtraLocked() {
	m := s.merger
	nc := m.extra.Conn
	s.extraChanges++
	change := s.extraChanges
	// Owned by the merger. Ends when no write holds the lock of the extra connection.
	go func() {
		in, err := s.subscribeAt(nc, merge.Spare)
		if err != nil { // the connection is closed
			return
		}
		isWanted := false
		m.do(func() {
			isWanted = s.extraChanges == change
			if isWanted {
				s.attachLocked(merge.Spare, in)
			}
			in.Start()
			m.compareSoon()
		})
		if !isWanted {
			_ = in.Sub.Unsubscribe() // the connection may be closed
		}
	}()
}

// leaveExtraLocked makes the program's connection the only line of s.
func (s *Subscription) leaveExtraLocked() {
	s.state.LeaveSpare(time.Now())
	s.unsubscribeExtraLocked()
}

// unsubscribeExtraLocked ends s on the extra connection, after s.state has left it. Its later
// messages are ignored.
func (s *Subscription) unsubscribeExtraLocked() {
	in := s.at[merge.Spare].input
	s.at[merge.Spare] = source{}
	s.isProtected.Store(false)
	s.extraChanges++
	if in != nil {
		// Owned by the merger. Ends when no write holds the lock of the extra connection.
		go func() { _ = in.Sub.Unsubscribe() }()
	}
}
