package publisher

//vigil:pure

import "iter"

// storeList has the messages of StoreAsync without a result: in the order of the calls, and by their numbers. The zero value
// is ready to use.
type storeList struct {
	first, last *PendingStore
	slots       []*PendingStore // by the low bits of the number; never full, and much faster than a map
	lastNumber  uint64
	tally       Tally
	memory      int   // in bytes
	removed     int64 // since the start
}

// add gives s a number, and appends it.
func (l *storeList) add(s *PendingStore) {
	if int(l.tally.Messages) >= len(l.slots)/2 {
		l.grow()
	}
	l.lastNumber++
	for *l.slot(l.lastNumber) != nil { // an old message still has that slot
		l.lastNumber++
	}
	s.number, s.previous = l.lastNumber, l.last
	if l.last == nil {
		l.first = s
	} else {
		l.last.next = s
	}
	l.last, *l.slot(s.number) = s, s
	l.tally, l.memory = l.tally.Plus(s.tally()), l.memory+s.size()
}

func (l *storeList) remove(s *PendingStore) {
	if s.previous == nil {
		l.first = s.next
	} else {
		s.previous.next = s.next
	}
	if s.next == nil {
		l.last = s.previous
	} else {
		s.next.previous = s.previous
	}
	s.previous, s.next, *l.slot(s.number) = nil, nil, nil
	l.tally, l.memory = l.tally.Minus(s.tally()), l.memory-s.size()
	l.removed++
}

// find returns the message with this number, or nil.
func (l *storeList) find(number uint64) *PendingStore {
	if l.first == nil {
		return nil
	}
	if s := *l.slot(number); s != nil && s.number == number {
		return s
	}
	return nil
}

// lastUpTo returns the last message that has at most this number, or nil.
func (l *storeList) lastUpTo(number uint64) *PendingStore {
	s := l.last
	for s != nil && s.number > number {
		s = s.previous
	}
	return s
}

// all returns the messages in order. The loop may remove its message.
func (l *storeList) all() iter.Seq[*PendingStore] {
	return func(yield func(*PendingStore) bool) {
		for s := l.first; s != nil; {
			next := s.next
			if !yield(s) {
				return
			}
			s = next
		}
	}
}

func (l *storeList) slot(number uint64) **PendingStore {
	return &l.slots[number&uint64(len(l.slots)-1)]
}

// grow doubles the table. Numbers that had different slots still have.
func (l *storeList) grow() {
	l.slots = make([]*PendingStore, max(16, 2*len(l.slots)))
	for s := range l.all() {
		*l.slot(s.number) = s
	}
}
