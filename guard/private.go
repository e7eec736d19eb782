package guard

import (
	"maps"
	"net/url"
	"reflect"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"

	"vigil/internal/wire"
)

// nats.go has no methods for the facts in this file, so the guard reads its private fields by reflection.

// privateLock returns a lock of nc, or nil if this release of nats.go does not have it.
func privateLock(nc *nats.Conn, name string) *sync.RWMutex {
	return privateField[sync.RWMutex](reflect.ValueOf(nc), name)
}

func readLock(mu *sync.RWMutex, mayWait bool) (isLocked bool) {
	if !mayWait {
		return mu.TryRLock()
	}
	mu.RLock()
	return true
}

// privateField returns a field of the struct that owner points to, or nil if no field has this name and type.
func privateField[T any](owner reflect.Value, name string) *T {
	if owner.Kind() != reflect.Pointer || owner.Elem().Kind() != reflect.Struct {
		return nil
	}
	field := owner.Elem().FieldByName(name)
	if !field.IsValid() || field.Type() != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(field.Addr().UnsafePointer())
}

// serverPool is a copy of nats.go's list of servers.
type serverPool struct {
	servers []*url.URL             // only scheme, host and port
	logins  map[string]serverLogin // by host and port; nil if this release of nats.go has other fields
}

// serverLogin has the settings that nats.go stores for each server.
type serverLogin struct {
	url     string // may have a password or a token
	tlsName string // for a discovered IP address: the host name of the server that has announced it
}

// readPool copies nats.go's list of servers. The result is empty if this release has other fields, or if the lock is held
// and mayWait is false.
func readPool(nc *nats.Conn, mayWait bool) serverPool {
	mu, list := privateLock(nc, "mu"), reflect.ValueOf(nc).Elem().FieldByName("srvPool")
	if mu == nil || list.Kind() != reflect.Slice {
		return serverPool{}
	}
	if isLocked := readLock(mu, mayWait); !isLocked {
		return serverPool{}
	}
	defer mu.RUnlock()
	pool := serverPool{logins: make(map[string]serverLogin)}
	for i := range list.Len() {
		server := list.Index(i)
		field, tlsName := privateField[*url.URL](server, "URL"), privateField[string](server, "tlsName")
		if field == nil {
			field = privateField[*url.URL](server, "url") // before nats.go 1.49
		}
		if field == nil || tlsName == nil {
			return serverPool{}
		}
		u := *field
		pool.servers = append(pool.servers, &url.URL{Scheme: u.Scheme, Host: u.Host})
		if _, isListed := pool.logins[u.Host]; !isListed {
			pool.logins[u.Host] = serverLogin{u.String(), *tlsName}
		}
	}
	return pool
}

// subscriptionsOf returns the subscriptions of nc. ok is false if this release of nats.go has other fields, or if the lock is
// held and mayWait is false. A blocked write does not hold it, but a program's handler for closed subscriptions may.
func subscriptionsOf(nc *nats.Conn, mayWait bool) (all []*nats.Subscription, ok bool) {
	mu, subs := privateLock(nc, "subsMu"), privateField[map[int64]*nats.Subscription](reflect.ValueOf(nc), "subs")
	if mu == nil || subs == nil {
		return nil, false
	}
	if isLocked := readLock(mu, mayWait); !isLocked {
		return nil, false
	}
	defer mu.RUnlock()
	return slices.Collect(maps.Values(*subs)), true
}

// subscriptionKinds reports whether nc may have subscriptions, and whether one may be in a queue group.
func subscriptionKinds(nc *nats.Conn) (hasSubs, inGroups bool) {
	subs, ok := subscriptionsOf(nc, true)
	if !ok {
		return true, true
	}
	return len(subs) > 0, slices.ContainsFunc(subs, func(sub *nats.Subscription) bool { return sub.Queue != "" })
}

// markAsSecond lets monitoring recognize the subscriptions of a new extra connection.
func markAsSecond(nc *nats.Conn) {
	if mu, sid := privateLock(nc, "subsMu"), privateField[int64](reflect.ValueOf(nc), "ssid"); mu != nil && sid != nil {
		mu.Lock()
		defer mu.Unlock()
		*sid = wire.SecondSIDs
	}
}
