package natsprivate

import (
	"reflect"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats.go"
)

// nc.Barrier appends a marker to the list of each subscription. nats.go passes the marker when the
// callback for the previous message has returned. That is too early for an Input, whose messages
// still wait in the Queue. So nats.go must not see the markers. On the program's connection, the
// callback does not return after a batch. It waits, moves each marker from the list to the Queue,
// and returns only when a message is next in the list.

// The private fields of nats.Msg. They are read by their offsets, because reflection would be too
// slow for each message.
var (
	nextField, _    = reflect.TypeFor[nats.Msg]().FieldByName("next")
	barrierField, _ = reflect.TypeFor[nats.Msg]().FieldByName("barrier")
)

// missingBarrierFields returns the names of the fields that this file needs, and this release
// lacks.
func missingBarrierFields() []string {
	// The offset of a field in an embedded struct would not count from the start of Msg.
	if len(nextField.Index) != 1 || nextField.Type != reflect.TypeFor[*nats.Msg]() {
		return []string{"next"}
	}
	if len(barrierField.Index) != 1 || barrierField.Type.Kind() != reflect.Pointer {
		return []string{"barrier"}
	}
	f := finder{owner: reflect.New(barrierField.Type.Elem())}
	findBarrier(&f)
	return f.missing
}

func pointerAt(msg *nats.Msg, offset uintptr) unsafe.Pointer {
	return *(*unsafe.Pointer)(unsafe.Add(unsafe.Pointer(msg), offset))
}

// nextLocked returns the entry after msg in the list of its subscription, or nil.
func nextLocked(msg *nats.Msg) *nats.Msg { return (*nats.Msg)(pointerAt(msg, nextField.Offset)) }

func isMarker(msg *nats.Msg) bool { return pointerAt(msg, barrierField.Offset) != nil }

// barrier points to nats.go's state for one call of nc.Barrier.
type barrier struct {
	remaining *int64 // the subscriptions that have not passed it
	f         *func()
}

func barrierOf(marker *nats.Msg) *barrier {
	return findBarrier(&finder{owner: fieldValue(reflect.ValueOf(marker), "barrier")})
}

func findBarrier(f *finder) *barrier {
	return &barrier{remaining: find[int64](f, "refs"), f: find[func()](f, "f")}
}

// pass calls the program's function if all other subscriptions have passed the barrier.
func (b *barrier) pass() {
	remaining := atomic.AddInt64(b.remaining, -1)
	if remaining == 0 {
		(*b.f)()
	}
}

// forwardBarriers makes the input move barriers to q. A barrier may come before the first message,
// so the callback must run from now on. A message without Sub starts it: the start message.
func (in *Input) forwardBarriers(q *Queue) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.queue = q
	if *in.messages > 0 { // the callback will run anyway
		return
	}
	in.moveMarkersLocked()
	if *in.head == nil {
		start := new(nats.Msg)
		*in.head = start
		*in.tail = start
		(*in.listChanged).Signal()
	}
}

// handleStart is the callback for the start message.
func (in *Input) handleStart() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.addPendingLocked(1, 0) // nats.go subtracts it after the callback
	in.awaitMessageLocked()
}

func (in *Input) awaitMessage() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.awaitMessageLocked()
}

// awaitMessageLocked forwards barriers until a message is next in nats.go's list, or the
// subscription has ended.
func (in *Input) awaitMessageLocked() {
	in.moveMarkersLocked()
	for *in.head == nil && !*in.isClosed {
		in.awaitChangeLocked()
		in.moveMarkersLocked()
	}
}

// moveMarkersLocked moves the barriers at the head of nats.go's list to the queue. After the queue
// has taken its last batch, nats.go passes them itself.
func (in *Input) moveMarkersLocked() {
	for *in.head != nil && isMarker(*in.head) && !in.queue.isFinished {
		marker := *in.head
		*in.head = nextLocked(marker)
		if *in.head == nil {
			*in.tail = nil
		}
		in.queue.pushLocked(delivery{barrier: barrierOf(marker)})
	}
}

// awaitChangeLocked waits while the list is empty. nats.go counts the message of a running callback
// as pending, which would block a drain. So that message is subtracted meanwhile.
func (in *Input) awaitChangeLocked() {
	// The list is empty, so the pending bytes are those of the queue and of the callback's message.
	size := *in.bytes - in.queue.bytes
	in.addPendingLocked(-1, -size)
	(*in.listChanged).Wait()
	in.addPendingLocked(1, size)
}
