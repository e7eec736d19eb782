package guard

import (
	"reflect"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats.go"
)

// nc.Barrier appends a marker to the list of each subscription. nats.go passes it when the callback before it has returned.
// That is too early for an input, whose messages still wait for the handler. So the callback on the program's connection
// returns only when a message is next in the list, and moves the markers to the handler's queue.

// The private fields of nats.Msg. Reflection would be too slow for each message.
var (
	nextField, _    = reflect.TypeFor[nats.Msg]().FieldByName("next")
	barrierField, _ = reflect.TypeFor[nats.Msg]().FieldByName("barrier")
)

// hasBarrierFields reports whether this release of nats.go has the fields that this file uses.
func hasBarrierFields() bool {
	areDirect := len(nextField.Index) == 1 && len(barrierField.Index) == 1 // otherwise their offsets are not those in Msg
	if !areDirect || nextField.Type != reflect.TypeFor[*nats.Msg]() || barrierField.Type == nil || barrierField.Type.Kind() != reflect.Pointer {
		return false
	}
	b := barrierOf(reflect.New(barrierField.Type.Elem()))
	return b.remaining != nil && b.f != nil
}

// nextInList returns the entry after msg in nats.go's list, or nil. The caller holds the lock of the subscription.
func nextInList(msg *nats.Msg) *nats.Msg {
	return (*nats.Msg)(pointerField(msg, nextField.Offset))
}

func pointerField(msg *nats.Msg, offset uintptr) unsafe.Pointer {
	return *(*unsafe.Pointer)(unsafe.Add(unsafe.Pointer(msg), offset))
}

func barrierInfo(msg *nats.Msg) reflect.Value {
	return reflect.ValueOf(msg).Elem().FieldByIndex(barrierField.Index)
}

func isMarker(msg *nats.Msg) bool { return pointerField(msg, barrierField.Offset) != nil }

// barrier points to nats.go's state for one call of nc.Barrier.
type barrier struct {
	remaining *int64 // the subscriptions that have not passed it
	f         *func()
}

func barrierOf(info reflect.Value) *barrier {
	return &barrier{privateField[int64](info, "refs"), privateField[func()](info, "f")}
}

// pass calls the program's function if all other subscriptions have passed the barrier.
func (b *barrier) pass() {
	if remaining := atomic.AddInt64(b.remaining, -1); remaining == 0 {
		(*b.f)()
	}
}

// forwardBarriers makes the input move barriers to q. Call it before ready is closed. It starts the callback with a
// message without Sub, because a barrier may come before the first real one.
func (in *input) forwardBarriers(q *messageQueue) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.barriersTo = q
	if *in.messages == 0 && *in.head == nil {
		start := new(nats.Msg)
		*in.head, *in.tail = start, start
		(*in.listChanged).Signal()
	}
}

// awaitMessage forwards barriers until a message is next in nats.go's list, or the subscription has ended.
// isStart is true in the callback that forwardBarriers has started.
func (in *input) awaitMessage(isStart bool) {
	if in.barriersTo == nil {
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if isStart {
		in.addPending(1, 0) // nats.go subtracts it after the callback
	}
	for {
		switch first := *in.head; {
		case first == nil && !*in.isClosed:
			// nats.go counts the callback's message as pending, which would block a drain.
			size := *in.bytes - in.barriersTo.bytes
			in.addPending(-1, -size)
			(*in.listChanged).Wait()
			in.addPending(1, size)
		case first == nil || !isMarker(first) || in.barriersTo.isFinished:
			return
		default:
			*in.head = nextInList(first)
			if *in.head == nil {
				*in.tail = nil
			}
			in.barriersTo.push(delivery{barrier: barrierOf(barrierInfo(first))})
		}
	}
}
