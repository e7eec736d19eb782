package natsprivate

import (
	"maps"
	"reflect"
	"sync"

	"github.com/nats-io/nats.go"

	"vigil/internal/failover/denials"
)

// DescribeSubs returns the subscriptions of nc, with their IDs as numbers. ok is false if nats.go has
// locked their list.
func DescribeSubs(nc *nats.Conn) (all []denials.Sub, ok bool) {
	subs := field[map[int64]*nats.Subscription](reflect.ValueOf(nc), "subs")
	lock, hasLock := subscriptionField[sync.Mutex]("mu")
	if subs == nil || !hasLock {
		return nil, false
	}
	var byID map[int64]*nats.Subscription
	withLock(nc, "subsMu", NoWait, func() { byID, ok = maps.Clone(*subs), true })
	for id, sub := range byID {
		lock(sub).Lock() // an ordered consumer changes its subject
		all = append(all, denials.Sub{Number: id, Subject: sub.Subject, Queue: sub.Queue})
		lock(sub).Unlock()
	}
	return all, ok
}

// subscriptionField returns a function that finds a private field. It looks up the name only once,
// because a gateway has very many subscriptions.
func subscriptionField[T any](name string) (_ func(*nats.Subscription) *T, ok bool) {
	f, ok := reflect.TypeFor[nats.Subscription]().FieldByName(name)
	return func(sub *nats.Subscription) *T {
		return (*T)(reflect.ValueOf(sub).Elem().FieldByIndex(f.Index).Addr().UnsafePointer())
	}, ok && f.Type == reflect.TypeFor[T]()
}
