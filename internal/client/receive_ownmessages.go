package client

import (
	"time"

	"vigil/internal/client/merge"
	"vigil/internal/subject"
	"vigil/internal/wire"
)

// ownMessages makes Config.NoEcho hold on two lines. A server keeps a message away only from the connection that has
// sent it. So the writers record each message that a merged subscription matches, and the merge drops it when it arrives
// on the other line. core.mu guards ownMessages.
type ownMessages struct {
	bySubject map[string][]*subscription // the merged subscriptions without wildcards
	wildcards []*subscription            // the other merged subscriptions
	sent      []ownMessage               // not passed to the merges yet: a writer must not wait for delivery.mu
}

type ownMessage struct {
	sub  *subscription
	key  merge.Key
	line *conn // on which it is sent
}

// setSubs selects the merged subscriptions.
func (o *ownMessages) setSubs(all map[string]*subscription) {
	o.bySubject, o.wildcards = make(map[string][]*subscription), nil
	for _, s := range all {
		switch {
		case !s.isMerged:
		case subject.HasWildcard(s.subject):
			o.wildcards = append(o.wildcards, s)
		default:
			o.bySubject[s.subject] = append(o.bySubject[s.subject], s)
		}
	}
}

// record records the messages of a chunk, before it is written to c.
func (o *ownMessages) record(c *conn, ch *chunk) {
	if len(o.bySubject)+len(o.wildcards) == 0 {
		return
	}
	ch.each(func(_, _ int, op *wire.Op) {
		if op.Kind != wire.Pub && op.Kind != wire.HPub {
			return
		}
		key := keyOf(op)
		for _, s := range o.bySubject[string(op.Subject)] {
			o.sent = append(o.sent, ownMessage{s, key, c})
		}
		for _, s := range o.wildcards {
			if subject.Match(s.subject, op.Subject) {
				o.sent = append(o.sent, ownMessage{s, key, c})
			}
		}
	})
}

// passOwnMessages passes the recorded messages to the merges. delivery.mu is held.
func (rx *receiver) passOwnMessages() {
	if !rx.cfg.NoEcho {
		return
	}
	rx.mu.Lock()
	defer rx.mu.Unlock()
	now := time.Now()
	for _, m := range rx.published.sent {
		if m.sub.merged != nil {
			m.sub.merged.Published(rx.delivery.sideOf(m.line), m.key, now)
		}
	}
	clear(rx.published.sent)
	rx.published.sent = rx.published.sent[:0]
}
