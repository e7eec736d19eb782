package guard

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/wait"
)

// candidate is the server that nats.go must connect to next. Most often guard.search has found it, while the
// connection in use was stale.
type candidate struct {
	target
	id       liveness.ServerID
	answered time.Time // zero if the guard has not tried the server: see preferOtherServer
	chosen   bool      // the guard has made nats.go dial now: see choice.go

	conn net.Conn // connection to the server, for nats.go; nil if nats.go has to dial
	info []byte   // what the server has sent on conn
}

// maxCandidateAge is how long a candidate can be used. Servers soon close connections on which no client logs in.
const maxCandidateAge = time.Second

func (n *candidate) isFresh(now time.Time) bool {
	return n != nil && now.Sub(n.answered) < maxCandidateAge
}

func (n *candidate) close() {
	if n != nil && n.conn != nil {
		n.conn.Close()
	}
}

const (
	// firstTimeout is how long a search waits for an attempt before it starts the next one. Every round doubles it, up
	// to lastTimeout. With maxSearch, that limits the open attempts to about five for each address.
	firstTimeout, lastTimeout = 500 * time.Millisecond, 2 * time.Second
	// The time in which the packets of an attempt cross the link does not count. That is two round trips until the INFO
	// arrives, and up to six for a login with TLS and a WebSocket.
	infoRoundTrips, loginRoundTrips = 2, 6
	// Before each attempt, search waits for a random time of up to timeout/pauseDivisor, because all clients of a
	// paused server may search at the same time.
	pauseDivisor = 25
)

// search tries one server after another until one answers, and sends it to the returned channel. An attempt that is
// late continues during the next ones, so its answer still counts.
func (g *guard) search(ctx context.Context, old *conn) <-chan *candidate {
	found := make(chan *candidate)
	ctx, endSearch := context.WithCancel(ctx)
	var hasAnswer atomic.Bool
	try := func(t target) {
		next, err := g.tryServer(ctx, t)
		switch {
		case err != nil && ctx.Err() == nil:
			g.attemptFailed(err)
		case err != nil:
		case hasAnswer.Swap(true):
			next.close()
		default:
			defer endSearch()
			select {
			case found <- next:
			case <-ctx.Done():
				next.close()
			}
		}
	}
	// Owned by the guard. Ends when ctx does, or when a server has answered. So do the goroutines of the attempts.
	go func() {
		defer endSearch()
		for timeout := firstTimeout; ctx.Err() == nil; timeout = min(2*timeout, lastTimeout) {
			for _, t := range g.targets(ctx, old) {
				if wait.For(ctx, rand.N(timeout/pauseDivisor)) != nil || ctx.Err() != nil {
					return
				}
				g.emitRetrying(eventName(t.address))
				ended := make(chan struct{})
				go func() { // see above
					defer close(ended)
					try(t)
				}()
				select {
				case <-ended:
				case <-ctx.Done():
				case now := <-time.After(timeout + g.roundTrips(t)*old.idleRTT()):
					g.attemptFailed(&connection.Loss{Cause: connection.CauseTimeout, Server: eventName(t.address), At: now})
				}
			}
			_ = wait.For(ctx, timeout/5+rand.N(timeout/5)) // if all servers refuse connections at once, the loop must not spin
		}
	}()
	return found
}

// roundTrips returns how many round trips tryServer needs.
func (g *guard) roundTrips(t target) time.Duration {
	if g.clientSpeaksFirst(t.url) {
		return loginRoundTrips
	}
	return infoRoundTrips
}

// tryServer connects to a server and waits for its INFO, until ctx ends.
func (g *guard) tryServer(ctx context.Context, t target) (next *candidate, err error) {
	defer func() {
		if errors.Is(err, context.DeadlineExceeded) { // the timeout of the program's dialer
			err = &connection.Loss{Cause: connection.CauseTimeout, Server: eventName(t.address), At: time.Now()}
		}
	}()
	if g.clientSpeaksFirst(t.url) {
		return g.logIn(ctx, t)
	}
	nc, err := g.open(ctx, "tcp", t.address, searchDialTimeout)
	if err != nil {
		return nil, err
	}
	stopClosing := context.AfterFunc(ctx, func() { nc.Close() })
	info, id, err := readInfo(nc)
	if !stopClosing() && err == nil { // ctx has ended, and nc was closed
		err = ctx.Err()
	}
	if err != nil {
		nc.Close()
		return nil, cmp.Or(ctx.Err(), err) // prefer the error of ctx: if ctx has ended, err only reports the closed connection
	}
	return &candidate{target: t, id: liveness.ServerID{Address: addressOf(nc), ID: id}, answered: time.Now(), conn: nc, info: info}, nil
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

// maxInfo limits the size of an INFO. It lists all servers of a cluster.
const maxInfo = 1 << 20

var errNoInfo = errors.New("the server did not send INFO first")

// readInfo reads a server's first line, the INFO. info has all bytes that were read, because nats.go must read them
// again. id is the server_id.
func readInfo(nc net.Conn) (info []byte, id string, err error) {
	buf := make([]byte, 4<<10)
	for !bytes.Contains(info, []byte("\n")) {
		n, err := nc.Read(buf)
		info = append(info, buf[:n]...)
		if err != nil {
			return nil, "", err
		}
		if len(info) > maxInfo {
			return nil, "", errNoInfo
		}
	}
	fields, err := parseInfo(info)
	return info, fields.ID, err
}

// serverInfo has the fields of an INFO that the guard uses.
type serverInfo struct {
	ID       string `json:"server_id"`
	Port     int    `json:"port"`
	ClientIP string `json:"client_ip"`
}

// parseInfo parses the first line of data.
func parseInfo(data []byte) (info serverInfo, err error) {
	line, _, _ := bytes.Cut(data, []byte("\n"))
	text, ok := bytes.CutPrefix(line, []byte("INFO "))
	if !ok || json.Unmarshal(text, &info) != nil {
		return serverInfo{}, errNoInfo
	}
	return info, nil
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
func (g *guard) logIn(ctx context.Context, t target) (*candidate, error) {
	o := g.loginOptions(t)
	o.Timeout = maxSearch // ctx ends the attempt
	dialer := &loginDialer{guard: g, ctx: ctx, address: t.address}
	defer dialer.close()
	o.CustomDialer = dialer
	nc, err := o.Connect()
	if err != nil {
		return nil, err
	}
	defer nc.Close()
	return &candidate{target: t, id: liveness.ServerID{Address: addressOf(dialer.conn), ID: nc.ConnectedServerId()}, answered: time.Now()}, nil
}

// loginOptions returns the program's options for one connection to t, without its handlers. The caller sets the dialer.
func (g *guard) loginOptions(t target) nats.Options {
	o := *g.hooks.options
	o.Url, o.Servers, o.SkipHostLookup = g.loginURL(t.url), nil, true
	if ignore := optionField(&o, "IgnoreDiscoveredServers"); ignore.IsValid() { // since nats.go 1.49
		ignore.SetBool(true)
	}
	o.AllowReconnect, o.RetryOnFailedConnect = false, false
	o.ConnectedCB, o.ClosedCB, o.DisconnectedCB, o.DisconnectedErrCB, o.AsyncErrorCB = nil, nil, nil, nil, nil
	o.ReconnectedCB, o.ReconnectErrCB, o.DiscoveredServersCB, o.LameDuckModeHandler = nil, nil, nil, nil
	o.TLSConfig = g.tlsConfigFor(t.url, o.TLSConfig)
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
func (g *guard) setNextServer(next *candidate) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.nextServer.close()
	g.nextServer = next
}

// takeCandidate is called when nats.go dials address. It returns the candidate, if the guard has already connected to it and
// that connection can still be used. If it returns nil, the guard must make a new connection.
func (g *guard) takeCandidate(address string) *candidate {
	g.mu.Lock()
	defer g.mu.Unlock()
	next := g.nextServer
	g.nextServer = nil
	if next == nil || next.conn == nil {
		return nil
	}
	dialsIt := next.chosen
	if !canChooseServer {
		dialsIt = address == next.address
	}
	if !dialsIt || !next.isFresh(time.Now()) {
		next.close()
		return nil
	}
	return next
}
