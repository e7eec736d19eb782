package load

import (
	"fmt"
	"sync"
)

// orderChecker checks that numbered messages arrive once and in order. Its members are the subscribers.
//
// Without a queue group, each member receives the messages of every publisher in order, without gaps or duplicates. The
// members of a queue group share the messages: each message arrives at one member, and each member receives the
// messages of a publisher in order.
type orderChecker struct {
	// Fixed after construction.
	shared       bool // the members are a queue group
	perPublisher int  // number of messages of each publisher

	mu sync.Mutex
	// next has, for each member and publisher, the lowest number that may arrive; guarded by mu.
	next [][]int
	// seen has, for each publisher and number, whether the message has arrived; only if shared; guarded by mu.
	seen [][]bool
	// remaining is the number of deliveries that are still missing; guarded by mu.
	remaining int
}

func newOrderChecker(members, publishers, perPublisher int, shared bool) *orderChecker {
	l := &orderChecker{shared: shared, perPublisher: perPublisher, next: make([][]int, members), remaining: members * publishers * perPublisher}
	for i := range l.next {
		l.next[i] = make([]int, publishers)
	}
	if shared {
		l.remaining = publishers * perPublisher
		l.seen = make([][]bool, publishers)
		for i := range l.seen {
			l.seen[i] = make([]bool, perPublisher)
		}
	}
	return l
}

// add records that a message has arrived at a member. It returns an error if that breaks the order.
func (l *orderChecker) add(member, publisher, sequence int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if publisher >= len(l.next[member]) || sequence >= l.perPublisher {
		return fmt.Errorf("message %d of publisher %d was never published", sequence, publisher)
	}
	next := l.next[member][publisher]
	if sequence < next {
		return fmt.Errorf("message %d of publisher %d came again or late, after message %d", sequence, publisher, next-1)
	}
	switch {
	case !l.shared && sequence > next:
		return fmt.Errorf("messages %d to %d of publisher %d are missing: message %d came", next, sequence-1, publisher, sequence)
	case l.shared && l.seen[publisher][sequence]:
		return fmt.Errorf("message %d of publisher %d came to two members", sequence, publisher)
	case l.shared:
		l.seen[publisher][sequence] = true
	}
	l.next[member][publisher] = sequence + 1
	l.remaining--
	return nil
}

// missing returns the number of deliveries that are still missing.
func (l *orderChecker) missing() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.remaining
}
