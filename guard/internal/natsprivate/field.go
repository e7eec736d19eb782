package natsprivate

import (
	"reflect"
	"sync"

	"github.com/nats-io/nats.go"
)

// fieldValue returns a field of the struct that owner points to. It returns the zero Value if there
// is no such field.
func fieldValue(owner reflect.Value, name string) reflect.Value {
	if owner.Kind() != reflect.Pointer || owner.Elem().Kind() != reflect.Struct {
		return reflect.Value{}
	}
	return owner.Elem().FieldByName(name)
}

// field returns the address of a field, or nil if no field has this name and type.
func field[T any](owner reflect.Value, name string) *T {
	f := fieldValue(owner, name)
	if !f.IsValid() || f.Type() != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(f.Addr().UnsafePointer())
}

// pointerField returns a field that points to a private type. It returns the zero Value for a nil
// pointer, or a missing field.
func pointerField(owner reflect.Value, name string) reflect.Value {
	f := fieldValue(owner, name)
	if f.Kind() != reflect.Pointer || f.IsNil() {
		return reflect.Value{}
	}
	return reflect.NewAt(f.Type().Elem(), f.UnsafePointer())
}

// finder finds several fields of one struct, and remembers the names of the missing ones.
type finder struct {
	owner   reflect.Value
	missing []string
}

func find[T any](f *finder, name string) *T {
	found := field[T](f.owner, name)
	if found == nil {
		f.missing = append(f.missing, name)
	}
	return found
}

// subFields points to the private fields of a nats.Subscription.
type subFields struct {
	mu *sync.Mutex // guards the other fields; nats.go does no I/O while it holds this lock

	conn            **nats.Conn
	isClosed        *bool
	messages, bytes *int // for Pending; a drain waits until messages is 0
	dropped         *int
	denial          *error // the server's permission violation, until the next reconnect

	head, tail  **nats.Msg // of the list of messages and barriers that wait for the callback
	listChanged **sync.Cond
}

func fieldsOf(sub *nats.Subscription) subFields {
	return findSubFields(&finder{owner: reflect.ValueOf(sub)})
}

func findSubFields(f *finder) subFields {
	return subFields{
		mu:       find[sync.Mutex](f, "mu"),
		conn:     find[*nats.Conn](f, "conn"),
		isClosed: find[bool](f, "closed"),
		messages: find[int](f, "pMsgs"),
		bytes:    find[int](f, "pBytes"),
		dropped:  find[int](f, "dropped"),
		denial:   find[error](f, "permissionsErr"),

		head:        find[*nats.Msg](f, "pHead"),
		tail:        find[*nats.Msg](f, "pTail"),
		listChanged: find[*sync.Cond](f, "pCond"),
	}
}

// addPendingLocked changes the counts of Pending.
func (f subFields) addPendingLocked(messages, bytes int) {
	*f.messages += messages
	*f.bytes += bytes
}

func (f subFields) setConn(nc *nats.Conn) {
	f.mu.Lock()
	defer f.mu.Unlock()
	*f.conn = nc
}

// Dropped is sub.Dropped, but also works after the end of the subscription. If the count cannot be
// read then, it is 0.
func Dropped(sub *nats.Subscription) (n int, hasEnded bool) {
	n, err := sub.Dropped()
	if err == nil {
		return n, false
	}
	f := fieldsOf(sub)
	if f.mu == nil || f.dropped == nil {
		return 0, true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return *f.dropped, true
}
