package client

import (
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"vigil/internal/wire"
)

// moveState has the messages that a connection holds or has delivered while the client moves to another server: see
// lameduck.go.
type moveState struct {
	held      heldMessages                      // of the new connection
	delivered atomic.Pointer[deliveredMessages] // of the old connection; nil before its server enters lame duck mode
	// forQueueGroups has messages for queue groups that had arrived from a new server when its connection ended during
	// the move. They are kept in the old connection. Owned by the supervisor.
	forQueueGroups []heldMessage
}

// heldMessages keeps the messages of a new connection until the old one has delivered all of its own. While enabled is
// false, messages are delivered at once.
type heldMessages struct {
	enabled   atomic.Bool
	mu        sync.Mutex
	messages  []heldMessage // guarded by mu
	size      int           // of messages, in bytes; guarded by mu
	firstHalf int           // number of messages that arrived in the first half of overlap; guarded by mu
}

// heldMessage is a message with memory of its own.
type heldMessage struct {
	op   wire.Op
	copy []byte // the memory of op's slices
}

// maxHeld is the maximum size of the held messages in bytes. Messages are held for the time of overlap and a few round
// trips.
const maxHeld = 64 << 20

// hold keeps a copy of op. It returns false if messages are not held, and an error if there are too many.
func (h *heldMessages) hold(op *wire.Op) (bool, error) {
	if !h.enabled.Load() {
		return false, nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.enabled.Load() {
		return false, nil
	}
	m := heldMessage{op: wire.Op{Kind: op.Kind, HeaderLen: op.HeaderLen}}
	m.copy = slices.Concat(op.Subject, op.SID, op.Reply, op.Content)
	rest := m.copy // point the slices of m.op to the copies
	for _, part := range []struct{ dst, src *[]byte }{
		{&m.op.Subject, &op.Subject}, {&m.op.SID, &op.SID}, {&m.op.Reply, &op.Reply}, {&m.op.Content, &op.Content},
	} {
		n := len(*part.src)
		if *part.src != nil {
			*part.dst = rest[:n:n]
		}
		rest = rest[n:]
	}
	h.messages, h.size = append(h.messages, m), h.size+len(m.copy)
	if h.size > maxHeld {
		return true, errTooManyHeld
	}
	return true, nil
}

// markHalf is called in the middle of the overlap.
func (h *heldMessages) markHalf() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.firstHalf = len(h.messages)
}

// release calls deliver for each held message, in order. firstHalf is true if the message arrived in the first half of
// the overlap. After the last message, release calls done, and stops holding messages. The reader waits in hold until
// then, so done may use what the reader otherwise owns.
func (h *heldMessages) release(deliver func(op *wire.Op, firstHalf bool), done func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range h.messages {
		deliver(&h.messages[i].op, i < h.firstHalf)
	}
	done()
	h.messages, h.size = nil, 0
	h.enabled.Store(false)
}

// overlap is how long both servers have the subscriptions. That is longer than a new subscription needs to reach all
// servers of a cluster.
const overlap = 250 * time.Millisecond

// deliveredMessages counts the messages that the old connection has delivered, by their content.
type deliveredMessages struct {
	// seen has the number of messages by the hash of their content, in one map for each phase. The reader owns both
	// maps until it has ended.
	seen  [2]map[uint64]int
	phase atomic.Int32 // beforeOverlap or sinceOverlap
	seed  maphash.Seed
}

// The indexes of deliveredMessages.seen.
const (
	beforeOverlap = iota // the new server has not confirmed the subscriptions yet
	sinceOverlap         // it has confirmed them
)

// maxDelivered is the maximum number of different messages in a map. Messages that are not counted are delivered twice.
const maxDelivered = 1 << 18

func newDelivered() *deliveredMessages {
	return &deliveredMessages{seed: maphash.MakeSeed(), seen: [2]map[uint64]int{make(map[uint64]int), make(map[uint64]int)}}
}

// key returns a hash of the message's content.
func (d *deliveredMessages) key(op *wire.Op) uint64 {
	var h maphash.Hash
	h.SetSeed(d.seed)
	for _, part := range [][]byte{op.SID, op.Subject, op.Reply, op.Content} {
		h.Write(part)
		h.WriteByte('\n')
	}
	return h.Sum64()
}

// count counts a delivered message.
func (d *deliveredMessages) count(op *wire.Op) {
	if seen := d.seen[d.phase.Load()]; len(seen) < maxDelivered {
		seen[d.key(op)]++
	}
}

// removeCopy reports whether op is a copy of a counted message, and subtracts that one from the count. firstHalf is true
// if op arrived in the first half of the overlap. Only then is op also compared with messages from before the overlap.
func (d *deliveredMessages) removeCopy(op *wire.Op, firstHalf bool) bool {
	if d == nil {
		return false
	}
	key := d.key(op)
	for _, seen := range []map[uint64]int{d.seen[sinceOverlap], d.seen[beforeOverlap]} {
		if seen[key] > 0 {
			seen[key]--
			return true
		}
		if !firstHalf {
			break
		}
	}
	return false
}
