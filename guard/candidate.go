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
	"strings"
	"time"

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
	// firstTimeout limits the attempts to reach a server at the start of a search. Every round doubles it, up to
	// lastTimeout, for servers that are far away or busy.
	firstTimeout, lastTimeout = 500 * time.Millisecond, 2 * time.Second
	// The time in which the packets of an attempt cross the link does not count. That is two round trips until the INFO
	// arrives, and up to six for a login with TLS and a WebSocket.
	infoRoundTrips, loginRoundTrips = 2, 6
	// Before each attempt, search waits for a random time of up to timeout/pauseDivisor, because all clients of a
	// paused server may search at the same time.
	pauseDivisor = 25
)

// search tries one server after another until one answers, and sends it to the returned channel.
func (g *guard) search(ctx context.Context, old *conn) <-chan *candidate {
	found := make(chan *candidate)
	// Owned by the guard. Ends when ctx does, or when a server has answered.
	go func() {
		for timeout := firstTimeout; ctx.Err() == nil; timeout = min(2*timeout, lastTimeout) {
			for _, t := range g.targets(ctx, old) {
				if err := wait.For(ctx, rand.N(timeout/pauseDivisor)); err != nil {
					return
				}
				next, err := g.tryServer(ctx, t, timeout+g.roundTrips(t)*old.idleRTT())
				if err != nil {
					continue
				}
				select {
				case found <- next:
				case <-ctx.Done():
					next.close()
				}
				return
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

// tryServer connects to a server and waits for its INFO. The attempt ends after timeout, or when searchCtx ends.
func (g *guard) tryServer(searchCtx context.Context, t target, timeout time.Duration) (next *candidate, err error) {
	ctx, cancel := context.WithTimeout(searchCtx, timeout)
	defer cancel()
	g.dialing.Lock()
	defer g.dialing.Unlock()
	if ctx.Err() != nil { // ctx has ended while another attempt held the lock
		return nil, ctx.Err()
	}
	g.emitRetrying(eventName(t.address))
	defer func() {
		if errors.Is(err, context.DeadlineExceeded) {
			err = &connection.Loss{Cause: connection.CauseTimeout, Server: eventName(t.address), At: time.Now()}
		}
		if err != nil && searchCtx.Err() == nil {
			g.attemptFailed(err)
		}
	}()
	if g.clientSpeaksFirst(t.url) {
		return g.logIn(ctx, t)
	}
	nc, err := g.open(ctx, "tcp", t.address)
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
	o := *g.hooks.options
	o.Url, o.Servers, o.SkipHostLookup = g.loginURL(t.url), nil, true
	if ignore := optionField(&o, "IgnoreDiscoveredServers"); ignore.IsValid() { // since nats.go 1.49
		ignore.SetBool(true)
	}
	o.AllowReconnect, o.RetryOnFailedConnect = false, false
	o.ConnectedCB, o.ClosedCB, o.DisconnectedCB, o.DisconnectedErrCB, o.AsyncErrorCB = nil, nil, nil, nil, nil
	o.ReconnectedCB, o.ReconnectErrCB, o.DiscoveredServersCB, o.LameDuckModeHandler = nil, nil, nil, nil
	o.TLSConfig = g.tlsConfigFor(t.url, o.TLSConfig)
	if deadline, ok := ctx.Deadline(); ok {
		o.Timeout = time.Until(deadline)
	}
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

// loginDialer is the nats.CustomDialer of logIn. It closes its connection when ctx ends.
type loginDialer struct {
	guard   *guard
	ctx     context.Context
	address string
	conn    net.Conn
	stop    func() bool // after this call, the end of ctx no longer closes conn
}

// Dial connects to the address that logIn tries. It ignores the address from nats.go.
func (p *loginDialer) Dial(network, _ string) (net.Conn, error) {
	nc, err := p.guard.open(p.ctx, network, p.address)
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
