package guard

import (
	"math/rand/v2"
	"net/url"
	"reflect"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
)

// serverCallback is the field of nats.Options with which a program chooses the next server. nats.go has it since 1.49.
// The guard must also compile with older releases, so it uses this field and its types only by reflection.
const serverCallback = "ReconnectToServerCB"

var canChooseServer = optionField(&nats.Options{}, serverCallback).IsValid()

// hookServerChoice makes nats.go dial the guard's candidate without a delay.
func (g *guard) hookServerChoice(o *nats.Options) {
	switch {
	case !canChooseServer:
		g.hookDelay(o)
	case o.MaxReconnect != 0: // with 0, nats.go tries each server once; setting the callback would change that
		g.hookServerCallback(o)
	}
}

// hookServerCallback sets a field of the type func([]nats.Server, nats.ServerInfo) (*nats.Server, time.Duration). If
// the program has set this callback, too, its choice comes before the guard's. If neither returns a server, nats.go
// chooses one.
//
// There is one exception. With a callback, nats.go removes a server from its list when that server has reached
// MaxReconnects. It then cannot find the server that follows the removed one, and would close the connection for good.
// So the callback returns the first of the remaining servers.
func (g *guard) hookServerCallback(o *nats.Options) {
	field := optionField(o, serverCallback)
	var nearLimit []string                    // servers that had one attempt left at the last call; guarded by nats.go's lock
	own := reflect.ValueOf(field.Interface()) // a copy, because the field changes
	noServer, noDelay := reflect.Zero(field.Type().Out(0)), reflect.ValueOf(time.Duration(0))
	field.Set(reflect.MakeFunc(field.Type(), func(args []reflect.Value) []reflect.Value {
		servers := args[0]
		urls, lastAttempts := readServers(servers, o.MaxReconnect)
		wasRemoved := func(host string) bool {
			return !slices.ContainsFunc(urls, func(u *url.URL) bool { return u.Host == host })
		}
		mustChoose := len(urls) > 0 && slices.ContainsFunc(nearLimit, wasRemoved)
		nearLimit = lastAttempts
		if !own.IsNil() {
			if choice := own.Call(args); !choice[0].IsNil() {
				return choice
			}
		}
		g.followPlan(urls)
		for i, u := range urls {
			if g.choose(u) {
				return []reflect.Value{servers.Index(i).Addr(), noDelay}
			}
		}
		if mustChoose {
			return []reflect.Value{servers.Index(0).Addr(), noDelay}
		}
		return []reflect.Value{noServer, noDelay}
	}))
}

// readServers returns the URLs of a []nats.Server, and the hosts that reach maxReconnect if one more attempt fails.
func readServers(servers reflect.Value, maxReconnect int) (urls []*url.URL, nearLimit []string) {
	for i := range servers.Len() {
		s := servers.Index(i)
		u := s.FieldByName("URL").Interface().(*url.URL)
		urls = append(urls, u)
		if int(s.FieldByName("Reconnects").Int())+1 == maxReconnect {
			nearLimit = append(nearLimit, u.Host)
		}
	}
	return urls, nearLimit
}

// hookDelay is for releases of nats.go that always try their servers in order, and wait before the last one. It omits
// this wait if there is a candidate. The guard searches in the same order, so nats.go usually dials the candidate first.
func (g *guard) hookDelay(o *nats.Options) {
	own := o.CustomReconnectDelayCB
	o.CustomReconnectDelayCB = func(rounds int) time.Duration {
		switch {
		case g.choose(nil):
			return 0
		case own != nil:
			return own(rounds)
		}
		jitter := o.ReconnectJitter
		if o.Secure || o.TLSConfig != nil {
			jitter = o.ReconnectJitterTLS
		}
		return o.ReconnectWait + rand.N(max(jitter, 1))
	}
}

// choose reports whether server is the candidate; nil matches every candidate. It returns true only once for each
// candidate.
func (g *guard) choose(server *url.URL) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	next := g.nextServer
	if next == nil || next.chosen || server != nil && server.Host != next.URL.Host {
		return false
	}
	next.chosen = true
	return true
}
