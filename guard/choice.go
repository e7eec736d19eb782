package guard

import (
	"math/rand/v2"
	"net/url"
	"reflect"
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
		g.hookServerCallback(optionField(o, serverCallback))
	}
}

// hookServerCallback sets a field of the type func([]nats.Server, nats.ServerInfo) (*nats.Server, time.Duration). If
// the program has set this callback, too, its choice comes before the guard's. If neither returns a server, nats.go
// chooses one.
func (g *guard) hookServerCallback(field reflect.Value) {
	own := reflect.ValueOf(field.Interface()) // a copy, because the field changes
	noServer, noDelay := reflect.Zero(field.Type().Out(0)), reflect.ValueOf(time.Duration(0))
	field.Set(reflect.MakeFunc(field.Type(), func(args []reflect.Value) []reflect.Value {
		if !own.IsNil() {
			if choice := own.Call(args); !choice[0].IsNil() {
				return choice
			}
		}
		servers := args[0]
		for i := range servers.Len() {
			if s := servers.Index(i); g.choose(s.FieldByName("URL").Interface().(*url.URL)) {
				return []reflect.Value{s.Addr(), noDelay}
			}
		}
		return []reflect.Value{noServer, noDelay}
	}))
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
	if next == nil || next.chosen || server != nil && server.Host != next.url.Host {
		return false
	}
	next.chosen = true
	return true
}
