package delivery

import (
	"sync"

	"vigil/broker/internal/outbox"
	"vigil/internal/protocol/wire"
)

// sharing stores a publisher's messages for the subscribers that lag.
type sharing struct {
	// isOpen is set while one message goes to several subscriptions. It is then stored only once.
	isOpen bool
	store  *messageStore // nil until it is needed, so that idle clients are small
}

type messageStore struct {
	spool outbox.Spool
	// plain and withHeaders are the two forms of the open message. They are empty until a subscriber needs them.
	plain, withHeaders outbox.Run
}

// begin must be called before a message is delivered to a number of receivers. No other message may be delivered until end.
func (s *sharing) begin(receivers int) {
	s.isOpen = receivers > 1
	if s.store != nil {
		s.store.plain, s.store.withHeaders = outbox.Run{}, outbox.Run{}
	}
}

func (s *sharing) end() { s.isOpen = false }

// runOf stores a message, unless it is stored already. The result is valid until the next call.
func (s *sharing) runOf(op *wire.Op, takesHeaders bool) *outbox.Run {
	if s.store == nil {
		s.store = new(messageStore)
	}
	r := &s.store.plain
	if takesHeaders && op.HeaderLen > 0 {
		r = &s.store.withHeaders
	}
	if !s.isOpen || r.Len() == 0 {
		*r = s.store.spool.Add(op, takesHeaders)
	}
	return r
}

// release is called when all staged runs are sent. An open message has further receivers, so the next call releases it.
func (s *sharing) release() {
	if s.store != nil && !s.isOpen {
		s.store.spool.Release()
	}
}

// stagedRuns is staged output that refers to stored messages. nil is an empty list.
type stagedRuns struct {
	list  []outbox.Run
	bytes int // as the subscriber receives them
}

var stagedRunsPool = sync.Pool{New: func() any { return new(stagedRuns) }}

// add appends the messages of r for the subscription sid, and returns the list.
func (s *stagedRuns) add(r outbox.Run, sid string) *stagedRuns {
	r.SID = sid
	isExtended := false
	if s == nil {
		s = stagedRunsPool.Get().(*stagedRuns)
	} else {
		isExtended = s.list[len(s.list)-1].Extend(&r)
	}
	if !isExtended {
		s.list = append(s.list, r)
	}
	s.bytes += r.Len()
	return s
}

func (s *stagedRuns) free() {
	clear(s.list)
	s.list, s.bytes = s.list[:0], 0
	stagedRunsPool.Put(s)
}
