package client

import (
	"time"

	"vigil/internal/client/merge"
	"vigil/internal/subject"
	"vigil/internal/wire"
)

// ownMessages makes Config.NoEcho hold on two lines. A server keeps a message away only from the connection that has
// sent it. So the writers record each message that a merged subscription matches, and the merge drops it when it arrives
// on the other line. Client.mu guards ownMessages.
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

// setSubs sets the merged subscriptions.
func (o *ownMessages) setSubs(merged []*subscription) {
	o.bySubject, o.wildcards = make(map[string][]*subscription), nil
	for _, s := range merged {
		if subject.HasWildcard(s.subject) {
			o.wildcards = append(o.wildcards, s)
		} else {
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
func (cl *Client) passOwnMessages() {
	if !cl.cfg.NoEcho {
		return
	}
	cl.mu.Lock()
	defer cl.mu.Unlock()
	now := time.Now()
	for _, m := range cl.own.sent {
		if m.sub.merge != nil {
			m.sub.merge.Published(m.key, m.line != cl.delivery.second, now)
		}
	}
	clear(cl.own.sent)
	cl.own.sent = cl.own.sent[:0]
}
