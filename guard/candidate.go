package guard

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/standby"
)

// candidate is the server that nats.go must connect to next. Most often guard.search has found it, while the
// connection in use was stale.
type candidate struct {
	standby.Candidate      // only the URL, if the guard has not tried the server: see preferOtherServer
	chosen            bool // the guard has made nats.go dial now: see choice.go
}

// The time in which the packets of an attempt cross the link does not count. That is two round trips until the INFO
// arrives, and up to six for a login with TLS and a WebSocket.
const infoRoundTrips, loginRoundTrips = 2, 6

// search returns the search for a server that can replace old.
func (g *guard) search(old *conn) standby.Search {
	return standby.Search{
		Targets: func(ctx context.Context) []standby.Target { return g.targets(ctx, old) },
		Try:     g.tryServer,
		Begin: func(t standby.Target) time.Duration {
			g.emitRetrying(eventName(t.Address))
			return g.roundTrips(t) * old.idleRTT()
		},
		Failed: func(t standby.Target, err error) {
			if errors.Is(err, context.DeadlineExceeded) { // the timeout of the search, or of the program's dialer
				err = &connection.Loss{Cause: connection.CauseTimeout, Server: eventName(t.Address), At: time.Now()}
			}
			g.attemptFailed(err)
		},
	}
}

// roundTrips returns how many round trips tryServer needs.
func (g *guard) roundTrips(t standby.Target) time.Duration {
	if g.clientSpeaksFirst(t.URL) {
		return loginRoundTrips
	}
	return infoRoundTrips
}

// tryServer connects to a server and waits for its INFO, until ctx ends.
func (g *guard) tryServer(ctx context.Context, t standby.Target) (*standby.Candidate, error) {
	if g.clientSpeaksFirst(t.URL) {
		return g.logIn(ctx, t)
	}
	nc, err := g.open(ctx, "tcp", t.Address, searchDialTimeout)
	if err != nil {
		return nil, err
	}
	stopClosing := context.AfterFunc(ctx, func() { nc.Close() })
	data, info, err := standby.ReadInfo(nc)
	if !stopClosing() && err == nil { // ctx has ended, and nc was closed
		err = ctx.Err()
	}
	if err != nil {
		nc.Close()
		return nil, cmp.Or(ctx.Err(), err) // prefer the error of ctx: if ctx has ended, err only reports the closed connection
	}
	return &standby.Candidate{Target: t, ID: liveness.ServerID{Address: addressOf(nc), ID: info.ID}, Answered: time.Now(), Conn: nc, Info: data}, nil
}

// searchDialTimeout keeps the program's timeout for a TCP connect. In a search, a silent address does not delay the others.
func searchDialTimeout(_ string, timeout time.Duration) time.Duration { return timeout }

// addressOf returns the address of the server at the other end of nc.
func addressOf(nc net.Conn) string {
	if a := nc.RemoteAddr(); a != nil {
		return a.String()
	}
	return ""
}

// clientSpeaksFirst reports whether the client must start a TLS or WebSocket handshake before the server sends its
// INFO. nats.go does this handshake itself. So the guard cannot read the INFO and then pass the connection on: it
// calls logIn instead.
func (g *guard) clientSpeaksFirst(u *url.URL) bool {
	o := &g.nc.Opts
	if strings.HasPrefix(u.Scheme, "ws") {
		return true
	}
	return o.Secure && o.TLSHandshakeFirst && !(&dialer{g}).SkipTLSHandshake()
}

// logIn makes nats.go connect to a server, with the program's own options but without its callbacks, to get the
// server's ID. Then it closes the connection.
func (g *guard) logIn(ctx context.Context, t standby.Target) (*standby.Candidate, error) {
	o := g.loginOptions(t)
	o.Timeout = standby.MaxSearch // ctx ends the attempt
	dialer := &loginDialer{guard: g, ctx: ctx, address: t.Address}
	defer dialer.close()
	o.CustomDialer = dialer
	nc, err := o.Connect()
	if err != nil {
		return nil, err
	}
	defer nc.Close()
	return &standby.Candidate{Target: t, ID: liveness.ServerID{Address: addressOf(dialer.conn), ID: nc.ConnectedServerId()}, Answered: time.Now()}, nil
}

// loginOptions returns the program's options for one connection to t, without its handlers. The caller sets the dialer.
func (g *guard) loginOptions(t standby.Target) nats.Options {
	o := *g.hooks.options
	o.Url, o.Servers, o.SkipHostLookup = g.loginURL(t.URL), nil, true
	if ignore := optionField(&o, "IgnoreDiscoveredServers"); ignore.IsValid() { // since nats.go 1.49
		ignore.SetBool(true)
	}
	o.Secure = o.Secure || g.nc.Opts.Secure // nats.go sets it in its own copy if any URL has tls:// or wss://
	o.AllowReconnect, o.RetryOnFailedConnect = false, false
	o.ConnectedCB, o.ClosedCB, o.DisconnectedCB, o.DisconnectedErrCB, o.AsyncErrorCB = nil, nil, nil, nil, nil
	o.ReconnectedCB, o.ReconnectErrCB, o.DiscoveredServersCB, o.LameDuckModeHandler = nil, nil, nil, nil
	o.TLSConfig = g.tlsConfigFor(t.URL, o.TLSConfig)
	g.serializeLoginCallbacks(&o)
	return o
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

// tlsConfigFor returns cfg for a connection to server. If server has only an IP address, it sets ServerName to the
// host name of the connected server, as nats.go does. The certificate must then be valid for that name.
func (g *guard) tlsConfigFor(server *url.URL, cfg *tls.Config) *tls.Config {
	g.mu.Lock()
	inUse, err := url.Parse(g.known.inUse)
	g.mu.Unlock()
	hasServerName := cfg != nil && cfg.ServerName != ""
	canBorrowName := err == nil && isIP(server) && !isIP(inUse)
	if hasServerName || !canBorrowName {
		return cfg
	}
	if cfg = cfg.Clone(); cfg == nil {
		cfg = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	cfg.ServerName = inUse.Hostname()
	return cfg
}

func isIP(u *url.URL) bool {
	_, err := netip.ParseAddr(u.Hostname())
	return err == nil
}

// loginDialer is the nats.CustomDialer of logIn and connectExtra. It closes its connection when ctx ends.
type loginDialer struct {
	guard   *guard
	ctx     context.Context
	address string
	conn    net.Conn
	stop    func() bool // after this call, the end of ctx no longer closes conn
}

// Dial connects to p.address. It ignores the address from nats.go.
func (p *loginDialer) Dial(network, _ string) (net.Conn, error) {
	nc, err := p.guard.open(p.ctx, network, p.address, searchDialTimeout)
	if err == nil {
		p.conn, p.stop = nc, context.AfterFunc(p.ctx, func() { nc.Close() })
	}
	return nc, err
}

// SkipTLSHandshake returns the result of the program's own dialer.
func (p *loginDialer) SkipTLSHandshake() bool { return (&dialer{p.guard}).SkipTLSHandshake() }

func (p *loginDialer) close() {
	if p.conn != nil {
		p.stop()
		p.conn.Close()
	}
}

// setNextServer makes nats.go dial this server next, without a delay. With nil, nats.go chooses the server.
func (g *guard) setNextServer(next *standby.Candidate) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.nextServer != nil {
		g.nextServer.Close()
	}
	g.nextServer = nil
	if next != nil {
		g.nextServer = &candidate{Candidate: *next}
	}
}

// takeCandidate is called when nats.go dials address. It returns the candidate, if the guard has already connected to it and
// that connection can still be used. If it returns nil, the guard must make a new connection.
func (g *guard) takeCandidate(address string) *candidate {
	g.mu.Lock()
	defer g.mu.Unlock()
	next := g.nextServer
	g.nextServer = nil
	if next == nil || next.Conn == nil {
		return nil
	}
	dialsIt := next.chosen
	if !canChooseServer {
		dialsIt = address == next.Address
	}
	if !dialsIt || !next.IsFresh(time.Now()) {
		next.Close()
		return nil
	}
	return next
}
