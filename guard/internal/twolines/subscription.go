package twolines

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/natsprivate"
	"vigil/internal/failover/merge"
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
	// spareChanges numbers the SUBs and UNSUBs on the spare connection, so that an outdated SUB is
	// undone.
	spareChanges int
	hasGap       bool // nats.go has dropped messages before the merge, so the counts are wrong
}

// source is a subscription on one side.
type source struct {
	input      *natsprivate.Input // nil until nats.go's Subscribe has returned
	isAccepted bool               // a message has arrived, or the subscription was protected
}

// Subscribe subscribes on the program's connection. A later comparison adds the spare one.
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
	untrack := m.owner.Track(own.Sub, s.queue.Handled)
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

func (m *Merger) addLocked(s *Subscription) {
	s.state = m.subs.Add(s, merge.Kind{Subject: s.subject, Lines: merge.Always})
	s.attachLocked(merge.Own, s.own)
	s.own.Start()
	m.hasSubs.Store(true)
	m.protection.Expect(time.Now())
	m.owner.SetStatus(m.statusLocked(), nil)
	m.compareSoon()
}

// attachLocked records that nats.go has sent the SUB of a side.
func (s *Subscription) attachLocked(side merge.Side, in *natsprivate.Input) {
	s.at[side].input = in
	// Only a later PING confirms the SUB. On a coarse clock, an earlier one may have the present
	// time.
	s.state.Sent(side, time.Now().Add(time.Nanosecond))
	s.limitInputsLocked()
}

// subscribeSpareLocked subscribes on the spare connection.
func (s *Subscription) subscribeSpareLocked() {
	m := s.merger
	nc := m.spare.Conn
	s.spareChanges++
	change := s.spareChanges
	// Owned by the merger. Ends when no write holds the lock of the spare connection.
	go func() {
		in, err := s.subscribeAt(nc, merge.Spare)
		if err != nil { // the connection is closed
			return
		}
		isWanted := false
		m.do(func() {
			isWanted = s.spareChanges == change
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

// SubscribePlain makes an ordinary subscription, and reports reason as long as it lasts. It needs
// no private field, so an upgrade of nats.go does not break the program.
func (m *Merger) SubscribePlain(r Request, reason error) (sub *nats.Subscription, err error) {
	if r.Chan != nil {
		sub, err = m.nc.ChanSubscribe(r.Subject, r.Chan)
	} else {
		sub, err = m.nc.Subscribe(r.Subject, r.Handler)
	}
	if err != nil {
		return nil, err
	}
	m.countPlain(1, reason)
	onEnd(sub, func() {
		// Owned by the subscription. Ends at once. For a channel, nats.go holds its locks during
		// onEnd.
		go func() {
			m.countPlain(-1, reason)
			close(r.Done)
		}()
	})
	return sub, nil
}

func (m *Merger) countPlain(change int, reason error) {
	m.do(func() {
		now := time.Now()
		m.plainSubs += change
		facts := merge.ProtectionFacts{Subs: m.plainSubs, Own: m.owner.Servers(now).Own, Err: reason}
		m.updateProtectionLocked(facts, now)
	})
}

// receive merges a batch of messages. The callback of in calls it.
func (s *Subscription) receive(
	from merge.Side, in *natsprivate.Input, batch []*nats.Msg, hasGap bool,
) {
	m := s.merger
	m.mu.Lock()
	defer m.mu.Unlock()
	if s.at[from].input != in { // it is being unsubscribed
		return
	}
	s.acceptLocked(from)
	now := time.Now()
	fresh, holds := s.mergeLocked(from, batch, now)
	m.deliverLocked(s, fresh...)
	switch main := s.state.Main(); {
	case holds:
		m.silence[main].AddAhead(now)
	case from == main && m.spare != nil:
		m.silence[main].AddMessages(now)
	}
	if hasGap && s.state.IsMerged() {
		s.hasGap = true
	}
	hasWoken := m.subs.TakeWoken()
	if hasWoken || s.hasGap {
		m.compareSoon()
	}
	if holds && m.subs.IsFull() {
		m.isFull.Store(true)
		m.owner.Tick()
	}
}

// mergeLocked returns the messages to deliver, in the memory of batch. holds is true if the merge
// has kept one for later.
func (s *Subscription) mergeLocked(
	from merge.Side, batch []*nats.Msg, now time.Time,
) (fresh []*nats.Msg, holds bool) {
	fresh = batch[:0]
	for _, msg := range batch {
		var slot **nats.Msg
		isNew, needsKey := s.state.Classify(from, isNoResponders(msg))
		if needsKey {
			key := merge.KeyOfParsed(msg.Subject, msg.Reply, msg.Header, msg.Data)
			isNew, slot = s.state.Receive(from, key, msg.Size(), now)
		}
		if isNew {
			fresh = append(fresh, msg)
		}
		if slot != nil {
			*slot = msg
			holds = true
		}
	}
	return fresh, holds
}

// deliverLocked passes merged messages to the program, or drops them.
func (m *Merger) deliverLocked(s *Subscription, messages ...*nats.Msg) {
	var replies natsprivate.Replies
	if m.spare != nil {
		replies = natsprivate.Replies{Route: m.spare.replies, HasAll: s.IsProtected()}
	}
	hasBecomeSlow := s.queue.Add(messages, replies)
	if hasBecomeSlow {
		m.reportSlow(s)
	}
}

// reportSlow calls the program's error handler, without waiting for it.
func (m *Merger) reportSlow(s *Subscription) {
	wasDue := s.isReportDue.Swap(true)
	if wasDue {
		return
	}
	m.owner.OnSlow(s.own.Sub)
	// Owned by the subscription. Ends when the program's handler returns.
	go func() {
		m.reporting.Lock()
		defer m.reporting.Unlock()
		s.isReportDue.Store(false)
		if handler := m.nc.ErrorHandler(); handler != nil {
			handler(m.nc, s.own.Sub, nats.ErrSlowConsumer)
		}
	}()
}

// refusalWait is how long after a subscription's PONG an error handler may still get its refusal.
// nats.go calls the handlers in a goroutine of their own.
const refusalWait = 2 * time.Second

// The server's error does not name the subscription. So all new ones count as refused, until a
// message disproves that.
var errMayBeOverLimit = fmt.Errorf(
	"the server has refused this subscription, or another one that was sent with it: %w",
	nats.ErrMaxSubscriptionsExceeded)

// OnSubscriptionLimit is called when the server of nc has refused a subscription because there are
// too many.
func (m *Merger) OnSubscriptionLimit(nc *nats.Conn) {
	m.do(func() {
		switch {
		case nc == m.nc:
			m.limitErrors.Add(1)
			m.refuseNewLocked(merge.Own)
		case m.spare != nil && nc == m.spare.Conn:
			m.refuseNewLocked(merge.Spare)
		}
	})
}

func (m *Merger) refuseNewLocked(side merge.Side) {
	isRepeat := m.limitStep[side] == m.steps-1
	m.limitStep[side] = m.steps
	if isRepeat { // no subscription can be new, so one search serves a series of errors
		return
	}
	for _, sub := range m.subs.All() {
		s := sub.State
		at := sub.At(side)
		isNew := at.ConfirmedAt.IsZero() || time.Since(at.ConfirmedAt) < refusalWait
		isUndecided := at.Refusal == nil && !s.at[side].isAccepted
		if at.IsRequested && isNew && isUndecided {
			s.refuseLocked(side, errMayBeOverLimit)
			m.compareSoon()
		}
	}
}

// OnPermissionViolation is called for that error on either connection. The next comparison finds
// its subscription.
func (m *Merger) OnPermissionViolation() {
	m.do(func() {
		m.hasDenial = true
		m.compareSoon()
	})
}

// checkPermissionsLocked looks for a permission violation on both sides. A server also sends one
// when it reloads its users.
func (s *Subscription) checkPermissionsLocked() {
	for _, side := range []merge.Side{merge.Own, merge.Spare} {
		at := s.state.At(side)
		if at.ConfirmedAt.IsZero() { // nats.go may still have the error of its previous server
			continue
		}
		if err := s.at[side].input.Denial(); err != nil && err != at.Refusal {
			s.refuseLocked(side, err)
		}
	}
}

// refuseLocked records a server's refusal. It ends the second line for either side: that must not
// deliver what the program's own server refuses.
func (s *Subscription) refuseLocked(by merge.Side, err error) {
	s.state.Refuse(by, err, time.Now())
	s.unsubscribeSpareLocked()
}

// acceptLocked is called when a message has arrived.
func (s *Subscription) acceptLocked(from merge.Side) {
	s.at[from].isAccepted = true
	if from == merge.Own && s.state.At(from).Refusal == errMayBeOverLimit {
		s.state.Accept()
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

// removeLocked is called when s has ended on the program's connection. A second call does nothing.
func (m *Merger) removeLocked(s *Subscription) {
	if s.state == nil {
		return
	}
	s.leaveSpareLocked()
	m.subs.Remove(s.state)
	s.state = nil
	s.at[merge.Own] = source{}
	if len(m.subs.All()) == 0 {
		m.hasSubs.Store(false)
		m.protection.Gap.Add(m.subs.TakeGap())
		m.updateProtectionLocked(merge.ProtectionFacts{}, time.Now())
	}
	m.compareSoon()
}

// leaveSpareLocked makes the program's connection the only line of s.
func (s *Subscription) leaveSpareLocked() {
	s.state.LeaveSpare(time.Now())
	s.unsubscribeSpareLocked()
}

// unsubscribeSpareLocked ends s on the spare connection, after s.state has left it. Its later
// messages are ignored.
func (s *Subscription) unsubscribeSpareLocked() {
	in := s.at[merge.Spare].input
	s.at[merge.Spare] = source{}
	s.isProtected.Store(false)
	s.spareChanges++
	if in != nil {
		// Owned by the merger. Ends when no write holds the lock of the spare connection.
		go func() { _ = in.Sub.Unsubscribe() }()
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

// onEnd calls f once, when sub has ended.
func onEnd(sub *nats.Subscription, f func()) {
	end := sync.OnceFunc(f)
	sub.SetClosedHandler(func(string) { end() })
	if !sub.IsValid() { // it has ended before it had the handler
		end()
	}
}

// isNoResponders reports whether a message is a server's status 503. nats.go shows a status as the
// header Status, which a publisher can set, too. Only the sizes differ.
func isNoResponders(msg *nats.Msg) bool {
	if len(msg.Data) > 0 || msg.Header.Get("Status") != "503" {
		return false
	}
	size := len(msg.Subject) + len("NATS/1.0 503\r\n\r\n")
	if subject := msg.Header.Get("Nats-Subject"); subject != "" {
		size += len("Nats-Subject: \r\n") + len(subject)
	}
	return msg.Size() == size
}
