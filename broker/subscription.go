package broker

import (
	"math"
	"strings"
	"sync/atomic"

	"vigil/internal/subject"
	"vigil/internal/wire"
)

// subscription is one SUB of a client. It fits a cache line of the CPU, because with many
// subscriptions most of the routing time is spent on loading them from memory.
type subscription struct {
	// Fixed after construction.
	owner *client
	// text is subject, queue group and sid, one after the other. For "SUB orders.* workers 7" it is
	// "orders.*workers7". subjectEnd and queueEnd are where the subject and the queue group end.
	text                 string
	subjectEnd, queueEnd uint32

	// prev and next are subscriptions to the same subject. The routing table's lock guards them.
	prev, next *subscription

	// delivered counts the messages since the SUB. Publishers add to it after each batch, or at each
	// message if max is not 0.
	delivered atomic.Int64
	// max is the number of messages after which the subscription ends, from an UNSUB. 0 is no limit.
	// It can also be unlimitedCounted or ended.
	max atomic.Int64
}

// subsBySID has the subscriptions of one client.
type subsBySID = keyedSet[*subscription, sidKey]

// These types select the key of a keyedSet.
type (
	sidKey     struct{}
	subjectKey struct{}
	groupKey   struct{} // see appendGroupKey
	tokenKey   struct{}
)

func (sidKey) key(s *subscription) string     { return s.sid() }
func (subjectKey) key(s *subscription) string { return s.subject() }
func (groupKey) key(g *queueGroup) string     { return g.entry.text }
func (tokenKey) key(c child) string           { return c.token }

// newSubscription returns a subscription for a SUB.
func newSubscription(owner *client, op *wire.Op) *subscription {
	text := string(op.Subject) + string(op.Queue) + string(op.SID)
	queue := len(op.Subject)
	sid := queue + len(op.Queue)
	return &subscription{owner: owner, text: text, subjectEnd: uint32(queue), queueEnd: uint32(sid)}
}

func (s *subscription) subject() string { return s.text[:s.subjectEnd] }

// queue returns the queue group, "" for a plain subscription.
func (s *subscription) queue() string { return s.text[s.subjectEnd:s.queueEnd] }

func (s *subscription) sid() string { return s.text[s.queueEnd:] }

// stream returns the name of the stream that stores the subscription's messages, or "". A participant appends it
// to the sid, see service.Account.Send.
func (s *subscription) stream() string {
	if !s.owner.participant {
		return ""
	}
	_, name, _ := strings.Cut(s.sid(), ":")
	return name
}

// These are the memory costs of a subscription, in bytes. They were measured with up to a million
// subscriptions (TestSubscriptionCost).
const (
	// subscriptionCost includes the entries in the client's map and in the router's map. An entry costs
	// most just after the map has doubled its size. This is that highest cost.
	subscriptionCost = 220
	// tokenCost is added for each token of a wildcard subject. It is half of a node of the router's
	// tree, because at least two subscriptions share each node.
	tokenCost = 55
	// memberCost is added for a member of a queue group. It includes the group itself, because each
	// member may be the only one.
	memberCost = 220
)

// cost returns the memory of the subscription that counts against the memory budget.
func (s *subscription) cost() int {
	cost := subscriptionCost + len(s.subject()) + len(s.queue()) + len(s.sid())
	if subject.HasWildcard(s.subject()) {
		cost += tokenCost*(1+strings.Count(s.subject(), ".")) + len(s.subject())
	}
	if s.queue() != "" {
		cost += memberCost + len(s.subject()) + len(s.queue())
	}
	return cost
}

const (
	// If subscription.max is ended, the subscription gets no more messages.
	ended = -1
	// If subscription.max is unlimitedCounted, there is no limit yet, but each message is counted at
	// once. An UNSUB sets that before it sets the limit, see routingTable.countEach.
	unlimitedCounted = math.MaxInt64
)

// countDelivery counts one more message for the subscription. ok is false if the message must not be
// delivered. last is true if the subscription has reached its max, and must be removed. If there is a
// max, countDelivery holds the table's lock, so that an UNSUB cannot change the max between the count
// and the check.
func (t *target) countDelivery() (ok, last bool) {
	s := t.sub
	if s.max.Load() == 0 { // an UNSUB that sets max waits until this message is counted
		if t.countAtOnce {
			s.delivered.Add(1)
		} else {
			t.uncounted++
		}
		return true, false
	}
	t.count()
	routes := s.owner.identity.Load().routes
	routes.mu.RLock()
	defer routes.mu.RUnlock()
	limit := s.max.Load()
	n := s.delivered.Add(1)
	return n <= limit, limit > 0 && n >= limit
}

// count adds this publisher's messages to the subscription's counter.
func (t *target) count() {
	if t.uncounted > 0 {
		t.sub.delivered.Add(t.uncounted)
		t.uncounted = 0
	}
}
