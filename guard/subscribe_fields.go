package guard

import (
	"reflect"
	"sync"

	"github.com/nats-io/nats.go"
)

// subFields points to private fields of a nats.Subscription. nats.go has no method to count a message as pending after
// its callback has returned, to delay a barrier, or to change the connection of Msg.Respond.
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

// hasSubFields is false if a release of nats.go has changed the name or the type of a field.
var hasSubFields = func() bool {
	f := fieldsOf(new(nats.Subscription))
	return f.mu != nil && f.conn != nil && f.isClosed != nil && f.messages != nil && f.bytes != nil && f.dropped != nil && f.denial != nil &&
		f.head != nil && f.tail != nil && f.listChanged != nil && hasBarrierFields()
}()

func fieldsOf(sub *nats.Subscription) subFields {
	v := reflect.ValueOf(sub)
	return subFields{
		mu:       privateField[sync.Mutex](v, "mu"),
		conn:     privateField[*nats.Conn](v, "conn"),
		isClosed: privateField[bool](v, "closed"),
		messages: privateField[int](v, "pMsgs"),
		bytes:    privateField[int](v, "pBytes"),
		dropped:  privateField[int](v, "dropped"),
		denial:   privateField[error](v, "permissionsErr"),

		head:        privateField[*nats.Msg](v, "pHead"),
		tail:        privateField[*nats.Msg](v, "pTail"),
		listChanged: privateField[*sync.Cond](v, "pCond"),
	}
}

// addPending changes the counts of Pending. The caller holds mu.
func (f subFields) addPending(messages, bytes int) {
	*f.messages += messages
	*f.bytes += bytes
}

// droppedCount is nats.Subscription.Dropped, but also works after the end of the subscription.
func (f subFields) droppedCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return *f.dropped
}

func (f subFields) permissionErr() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return *f.denial
}

func (f subFields) setConn(nc *nats.Conn) {
	f.mu.Lock()
	defer f.mu.Unlock()
	*f.conn = nc
}
