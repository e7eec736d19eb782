package guard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/liveness"
)

// hooks has the program's own dialer and in-process server. The guard replaces them in nats.Options, and calls them
// itself.
type hooks struct {
	options *nats.Options              // of the connection; an option after guard.Option may still change a field
	dialer  nats.CustomDialer          // from nats.SetCustomDialer, or nil
	server  nats.InProcessConnProvider // from nats.InProcessServer, or nil
}

// errReplacedBy returns the error of nats.Connect if a later option has replaced a callback of the guard.
func errReplacedBy(option string) error {
	return errors.New("guard: " + option + " after guard.Option replaces a callback of the guard; make guard.Option the last option")
}

var errOtherDialer = errReplacedBy("nats.SetCustomDialer or nats.InProcessServer")

// hook adds the guard to the options of a connection.
func (g *guard) hook(o *nats.Options) error {
	if _, twice := o.CustomDialer.(*dialer); twice {
		return errors.New("guard: two guard.Option for one connection; one is enough")
	}
	g.log = liveness.NewLog(g.cfg.Logger, client, o.Name)
	g.hooks = hooks{options: o, dialer: o.CustomDialer, server: o.InProcessServer}
	o.CustomDialer = &dialer{g}
	if o.InProcessServer != nil {
		o.InProcessServer = inProcessProvider{g}
	}
	g.hookServerChoice(o)
	own := o.ConnectedCB
	o.ConnectedCB = connectedCB(func(nc *nats.Conn) {
		g.onFirstConnect(nc)
		if own != nil {
			own(nc)
		}
	}).call
	g.checkLogin(o)
	g.hookErrors(o)
	g.hookLameDuck(o)
	continueAfterRefusals(o)
	// The guard sends PINGs sooner. With a short interval, nats.go itself would close slow connections as stale.
	if o.PingInterval > 0 {
		o.PingInterval = max(o.PingInterval, nats.DefaultPingInterval)
	}
	return nil
}

// hookLameDuck makes nats.go report lame duck mode to the guard, too. So a planned restart does not look like a crash. If a
// later option replaces the handler, only that distinction is lost.
func (g *guard) hookLameDuck(o *nats.Options) {
	own := o.LameDuckModeHandler
	o.LameDuckModeHandler = func(nc *nats.Conn) {
		if c := g.latestConn(); c != nil {
			c.mu.Lock()
			c.identity.inLameDuck = true
			c.mu.Unlock()
		}
		if own != nil {
			own(nc)
		}
	}
}

// connectedCB is the type of the guard's nats.Options.ConnectedCB. Its method call has the same code address for
// every guard. So checkHooks can compare addresses to find out whether a later option has replaced the callback.
type connectedCB func(*nats.Conn)

func (f connectedCB) call(nc *nats.Conn) { f(nc) }

// checkLogin makes nats.go call the guard at each login. If the guard has no open connection at that moment, a later
// option has replaced the guard's dialer. The login then fails with errOtherDialer.
func (g *guard) checkLogin(o *nats.Options) {
	check := func() error {
		// The extra connection of a Subscription logs in with these callbacks, too, while c may have ended.
		if c := g.latestConn(); c == nil || c.hasEnded() && !g.hasConnected() {
			return g.reportMisuse(errOtherDialer)
		}
		return nil
	}
	if sign := o.SignatureCB; o.Nkey != "" && sign != nil { // with an NKey, nats.go does not allow UserJWT
		o.SignatureCB = func(nonce []byte) ([]byte, error) {
			if err := check(); err != nil {
				return nil, err
			}
			return sign(nonce)
		}
		return
	}
	login := o.UserJWT
	o.UserJWT = func() (string, error) {
		if err := check(); err != nil || login == nil {
			return "", err // an empty JWT has the same effect as no UserJWT
		}
		return login()
	}
}

// checkLogin sets UserJWT, so nats.go refuses a later nats.Nkey. It does that before it calls any code of the guard,
// and its error names a callback that the program has never set. Only the error itself can carry the remedy.
// errors.Is still finds the original error.
func init() {
	nats.ErrNkeyAndUser = fmt.Errorf("%w; if nats.Nkey comes after guard.Option, make guard.Option the last option", nats.ErrNkeyAndUser)
}

// optionField returns a field of nats.Options that older releases of nats.go do not have. With those, the result is not
// valid.
func optionField(o *nats.Options, name string) reflect.Value {
	return reflect.ValueOf(o).Elem().FieldByName(name)
}

// checkHooks returns an error if an option after guard.Option has replaced a callback of the guard, or a setting that
// it needs.
func (g *guard) checkHooks() error {
	code := func(f any) uintptr { return reflect.ValueOf(f).Pointer() }
	o := g.hooks.options
	switch {
	case o.ConnectedCB == nil || code(o.ConnectedCB) != code(connectedCB(nil).call):
		return errReplacedBy("nats.ConnectHandler")
	case o.PingInterval > 0 && o.PingInterval < nats.DefaultPingInterval:
		return errors.New("guard: remove nats.PingInterval after guard.Option: it would close slow connections, and the guard sends PINGs sooner anyway")
	}
	return nil
}

// continueAfterRefusals makes a connection without a limit of reconnects also try again if the server refuses its
// login. The server may not know the user for a while.
func continueAfterRefusals(o *nats.Options) {
	if o.MaxReconnect < 0 && !o.IgnoreAuthErrorAbort {
		o.IgnoreAuthErrorAbort = true
	}
}

// inProcess is the address of nats.InProcessServer, and its name in events.
const inProcess = "in process"

// eventName returns the name of a server in events. It is used until nats.go knows the server's URL.
func eventName(address string) string {
	if address == inProcess {
		return inProcess
	}
	return "nats://" + address
}

// inProcessProvider is the guard's nats.InProcessConnProvider.
type inProcessProvider struct{ guard *guard }

// InProcessConn returns a guarded connection to the server in this process.
func (p inProcessProvider) InProcessConn() (net.Conn, error) { return p.guard.dial("", inProcess) }

// dialer is the guard's nats.CustomDialer.
type dialer struct{ guard *guard }

// Dial returns a guarded connection.
func (d *dialer) Dial(network, address string) (net.Conn, error) {
	return d.guard.dial(network, address)
}

// SkipTLSHandshake returns the result of the program's own dialer, which may do the handshake itself.
func (d *dialer) SkipTLSHandshake() bool {
	own, ok := d.guard.hooks.dialer.(interface{ SkipTLSHandshake() bool })
	return ok && own.SkipTLSHandshake()
}

// dial returns a connection for nats.go. If the guard has just connected to the server that nats.go must use, dial
// returns that connection. If not, it connects to address.
func (g *guard) dial(network, address string) (net.Conn, error) {
	if err := g.checkHooks(); err != nil {
		return nil, g.reportMisuse(err)
	}
	if g.isUsedTwice() {
		return nil, errors.New("guard: these nats.Options already guard another connection; make new ones, with another guard.Option, for each Connect")
	}
	g.mu.Lock()
	if g.nc != nil { // nats.MaxReconnects may come after guard.Option. nats.go holds its lock while it dials.
		continueAfterRefusals(&g.nc.Opts)
	}
	g.mu.Unlock()
	next := g.takeCandidate(address)
	address = next.Address
	if next.conn != nil { // the guard has already connected to this server
		c := newConn(g, next.conn, eventName(address))
		c.readAhead = next.info
		g.onDialled(c)
		return c, nil
	}
	g.emitRetrying(eventName(address))
	nc, err := g.open(context.Background(), network, address, g.dialTimeout)
	if err != nil {
		g.attemptFailed(err)
		return nil, err
	}
	c := newConn(g, nc, eventName(address))
	g.onDialled(c)
	return c, nil
}

// open connects to an address as nats.go would without the guard. With the program's own dialer or an in-process
// server, the end of ctx does not interrupt it. Otherwise adjust gets the program's timeout, and returns the one to use.
func (g *guard) open(ctx context.Context, network, address string, adjust func(address string, timeout time.Duration) time.Duration) (net.Conn, error) {
	o := g.hooks.options
	if address == inProcess || g.hooks.dialer != nil {
		select {
		case g.dialing <- struct{}{}:
			defer func() { <-g.dialing }()
		case <-ctx.Done():
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
	switch {
	case address == inProcess:
		return g.hooks.server.InProcessConn()
	case g.hooks.dialer != nil:
		return g.hooks.dialer.Dial(network, address)
	}
	d := net.Dialer{Timeout: cmp.Or(o.Timeout, nats.DefaultTimeout)}
	if o.Dialer != nil {
		d = *o.Dialer
	}
	if allow := optionField(o, "AllowMultipathTCP"); allow.IsValid() && !allow.IsNil() { // since nats.go 1.54
		d.SetMultipathTCP(allow.Elem().Bool())
	}
	d.Timeout = adjust(address, d.Timeout)
	return d.DialContext(ctx, network, address)
}
