package natsprivate

import (
	"iter"
	"reflect"
	"sync"

	"github.com/nats-io/nats.go"

	"vigil/internal/failover/denials"
)

// DescribeSubs returns the subscriptions of nc, with their IDs as numbers. ok is false if they cannot
// be read at once.
func DescribeSubs(nc *nats.Conn) (_ iter.Seq[denials.Sub], ok bool) {
	subs, ok := Subscriptions(nc, NoWait)
	lock, hasLock := subscriptionField[sync.Mutex]("mu")
	sid, hasSID := subscriptionField[int64]("sid")
	return func(yield func(denials.Sub) bool) {
		for _, sub := range subs {
			lock(sub).Lock() // an ordered consumer changes its subject and ID
			described := denials.Sub{Number: *sid(sub), Subject: sub.Subject, Queue: sub.Queue}
			lock(sub).Unlock()
			if !yield(described) {
				return
			}
		}
	}, ok && hasLock && hasSID
}

// subscriptionField returns a function that finds a private field. It looks up the name only once,
// because a gateway has very many subscriptions.
func subscriptionField[T any](name string) (_ func(*nats.Subscription) *T, ok bool) {
	f, ok := reflect.TypeFor[nats.Subscription]().FieldByName(name)
	return func(sub *nats.Subscription) *T {
		return (*T)(reflect.ValueOf(sub).Elem().FieldByIndex(f.Index).Addr().UnsafePointer())
	}, ok && f.Type == reflect.TypeFor[T]()
}
