package sublist

import (
	"math"
	"strings"
	"sync/atomic"

	"vigil/internal/protocol/subject"
	"vigil/internal/protocol/wire"
)

// Sub is one SUB of a client. It fits a cache line of the CPU, because with many
// subscriptions most of the routing time is spent on loading them from memory.
type Sub[O any] struct {
	// Fixed after construction.
	Owner *O
	// text is subject, queue group and sid, one after the other. For "SUB orders.* workers 7" it is
	// "orders.*workers7". subjectEnd and queueEnd are where the subject and the queue group end.
	text                 string
	subjectEnd, queueEnd uint32

	// prev and next are subscriptions to the same subject. The lock of the List's user guards them.
	prev, next *Sub[O]

	// delivered counts the messages since the SUB. Publishers add to it after each batch, or at each
	// message if max is not 0.
	delivered atomic.Int64
	// max is the number of messages after which the subscription ends, from an UNSUB. 0 is no limit.
	// It can also be unlimitedCounted or ended.
	max atomic.Int64
}

// BySID has the subscriptions of one client by their sids. The zero value is empty and ready to use.
type BySID[O any] = keyedSet[*Sub[O], sidKey[O]]

// These types select the key of a keyedSet.
type (
	sidKey[O any]     struct{}
	subjectKey[O any] struct{}
	groupKey[O any]   struct{} // see appendGroupKey
	tokenKey[O any]   struct{}
)

func (sidKey[O]) key(s *Sub[O]) string     { return s.SID() }
func (subjectKey[O]) key(s *Sub[O]) string { return s.Subject() }
func (groupKey[O]) key(g *Group[O]) string { return g.entry.text }
func (tokenKey[O]) key(c child[O]) string  { return c.token }

// NewSub returns a subscription for a SUB.
func NewSub[O any](owner *O, op *wire.Op) *Sub[O] {
	text := string(op.Subject) + string(op.Queue) + string(op.SID)
	queue := len(op.Subject)
	sid := queue + len(op.Queue)
	return &Sub[O]{Owner: owner, text: text, subjectEnd: uint32(queue), queueEnd: uint32(sid)}
}

func (s *Sub[O]) Subject() string { return s.text[:s.subjectEnd] }

// Queue returns the queue group, "" for a plain subscription.
func (s *Sub[O]) Queue() string { return s.text[s.subjectEnd:s.queueEnd] }

func (s *Sub[O]) SID() string { return s.text[s.queueEnd:] }

// These are the memory costs of a subscription, in bytes. They were measured with up to a million
// subscriptions (TestSubscriptionCost).
const (
	// subscriptionCost includes the entries in the client's map and in the list's map. An entry costs
	// most just after the map has doubled its size. This is that highest cost.
	subscriptionCost = 220
	// tokenCost is added for each token of a wildcard subject. It is half of a node of the list's
	// tree, because at least two subscriptions share each node.
	tokenCost = 55
	// memberCost is added for a member of a queue group. It includes the group itself, because each
	// member may be the only one.
	memberCost = 220
)

// Cost returns the memory of the subscription that counts against the memory budget.
func (s *Sub[O]) Cost() int {
	cost := subscriptionCost + len(s.Subject()) + len(s.Queue()) + len(s.SID())
	if subject.HasWildcard(s.Subject()) {
		cost += tokenCost*(1+strings.Count(s.Subject(), ".")) + len(s.Subject())
	}
	if s.Queue() != "" {
		cost += memberCost + len(s.Subject()) + len(s.Queue())
	}
	return cost
}

const (
	// If Sub.max is ended, the subscription gets no more messages.
	ended = -1
	// If Sub.max is unlimitedCounted, there is no limit yet, but each message is counted at
	// once. An UNSUB sets that before it sets the limit, see PrepareMax.
	unlimitedCounted = math.MaxInt64
)

// IsUnlimited reports whether the subscription has not ended and has no maximum number of messages. Publishers may
// then count its messages later, with Count. Otherwise they must call CountOne for each message.
func (s *Sub[O]) IsUnlimited() bool { return s.max.Load() == 0 }

// Count adds n delivered messages.
func (s *Sub[O]) Count(n int64) { s.delivered.Add(n) }

// CountOne counts one more message. ok is false if the message must not be delivered. last is true if the subscription
// has reached its maximum, and must be removed. SetMax must not run at the same time.
func (s *Sub[O]) CountOne() (ok, last bool) {
	limit := s.max.Load()
	n := s.delivered.Add(1)
	return n <= limit, limit > 0 && n >= limit
}

// PrepareMax makes IsUnlimited return false, although there is no maximum yet. So the count is exact when SetMax is
// called. It returns false if IsUnlimited was false already.
func (s *Sub[O]) PrepareMax() bool { return s.max.CompareAndSwap(0, unlimitedCounted) }

// SetMax sets the number of messages since the SUB after which the subscription ends. It reports whether the
// subscription has received that many already.
func (s *Sub[O]) SetMax(messages int64) (reached bool) {
	s.max.Store(messages)
	return s.delivered.Load() >= messages
}

// End makes CountOne refuse all further messages.
func (s *Sub[O]) End() { s.max.Store(ended) }

// HasEnded reports whether End was called.
func (s *Sub[O]) HasEnded() bool { return s.max.Load() == ended }

// Progress returns the number of delivered messages, and the maximum, which is 0 without one.
func (s *Sub[O]) Progress() (delivered, limit int64) {
	limit = s.max.Load()
	if limit == ended || limit == unlimitedCounted {
		limit = 0
	}
	return s.delivered.Load(), limit
}
