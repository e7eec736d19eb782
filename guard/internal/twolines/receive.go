package twolines

import (
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/natsprivate"
	"vigil/internal/client/merge"
)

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
	case from == main && m.extra != nil:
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
		m.host.Tick()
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

// deliverLocked passes merged messages to the program, or drops them.
func (m *Merger) deliverLocked(s *Subscription, messages ...*nats.Msg) {
	var replies natsprivate.Replies
	if m.extra != nil {
		replies = natsprivate.Replies{Route: m.extra.replies, HasAll: s.IsProtected()}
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
	m.host.OnSlow(s.own.Sub)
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
