package guard

import (
	"context"
	"crypto/tls"
	"net"
	"reflect"
	"slices"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/search"
)

// handlerOptions are the fields of nats.Options with the program's handlers. nats.go changes some of them under its lock.
var handlerOptions = []string{
	"ConnectedCB", "ClosedCB", "DisconnectedCB", "DisconnectedErrCB", "AsyncErrorCB",
	"ReconnectedCB", "ReconnectErrCB", "DiscoveredServersCB", "LameDuckModeHandler",
}

// withoutHandlers returns a copy of o. It does not read the handlers, so it does not need nats.go's lock.
func withoutHandlers(o *nats.Options) (result nats.Options) {
	from, to := reflect.ValueOf(o).Elem(), reflect.ValueOf(&result).Elem()
	for i := range from.NumField() {
		if field := from.Type().Field(i); field.IsExported() && !slices.Contains(handlerOptions, field.Name) {
			to.Field(i).Set(from.Field(i))
		}
	}
	return result
}

// reconnectOptions returns options for one connection to t that logs in as a reconnect of nats.go would do now. They have
// no handlers. The caller sets the dialer.
func (g *guard) reconnectOptions(t search.Target) nats.Options {
	g.mu.Lock()
	o := withoutHandlers(&g.nc.Opts)
	login, isKnown := g.known.logins[t.URL.Host]
	if !isKnown {
		login.url = completeURL(t.URL, g.known.inUse, slices.Concat(o.Servers, []string{o.Url}))
	}
	g.mu.Unlock()
	o.Url, o.Servers, o.SkipHostLookup, o.InProcessServer = login.url, nil, true, nil
	if ignore := optionField(&o, "IgnoreDiscoveredServers"); ignore.IsValid() { // since nats.go 1.49
		ignore.SetBool(true)
	}
	o.AllowReconnect, o.RetryOnFailedConnect = false, false
	o.TLSConfig = withServerName(o.TLSConfig, login.tlsName)
	g.serializeLoginCallbacks(&o)
	return o
}

// loginOptions returns the options for a second line to t. If the program's server demands TLS, they demand it of t, too.
// The caller sets the dialer.
func (g *guard) loginOptions(t search.Target) nats.Options {
	o := g.reconnectOptions(t)
	g.mu.Lock()
	defer g.mu.Unlock()
	o.Secure = o.Secure || g.known.hasTLS
	return o
}

// withServerName returns cfg with the name for which the certificate must be valid, unless cfg has one.
func withServerName(cfg *tls.Config, name string) *tls.Config {
	if name == "" || cfg != nil && cfg.ServerName != "" {
		return cfg
	}
	if cfg = cfg.Clone(); cfg == nil {
		cfg = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	cfg.ServerName = name
	return cfg
}

// serializeLoginCallbacks makes the program's callbacks for a login run one at a time, as they do in nats.go. The logins
// of a search overlap. Older versions of nats.go lack some of these options.
func (g *guard) serializeLoginCallbacks(o *nats.Options) {
	for _, name := range []string{"UserJWT", "SignatureCB", "TokenHandler", "UserInfo", "TLSCertCB", "RootCAsCB", "WebSocketConnectionHeadersHandler"} {
		field := optionField(o, name)
		if !field.IsValid() || field.IsNil() {
			continue
		}
		callback := reflect.ValueOf(field.Interface())
		field.Set(reflect.MakeFunc(field.Type(), func(args []reflect.Value) []reflect.Value {
			g.dialing <- struct{}{}
			defer func() { <-g.dialing }()
			return callback.Call(args)
		}))
	}
}

// loginDialer is the nats.CustomDialer of the guard's own logins. It closes its connection when ctx ends.
type loginDialer struct {
	guard     *guard
	ctx       context.Context
	address   string
	connected func()
}

// Dial connects to p.address. It ignores the address from nats.go.
func (p *loginDialer) Dial(network, _ string) (net.Conn, error) {
	nc, err := p.guard.dialForSearch(p.ctx, network, p.address)
	if err == nil {
		p.connected()
		context.AfterFunc(p.ctx, func() { nc.Close() })
	}
	return nc, err
}

// SkipTLSHandshake returns the result of the program's own dialer.
func (p *loginDialer) SkipTLSHandshake() bool { return (&dialer{p.guard}).SkipTLSHandshake() }
